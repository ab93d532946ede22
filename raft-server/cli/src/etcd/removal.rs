//! Ends the process of a removed member, as etcd does.
//!
//! Bitnami's start script runs a member until its log has one of two phrases of etcd. After that of a removal it
//! deletes the data directory, so neither is logged on a guess.

use std::time::Duration;

use raft_core::ReadConsistency;
use raft_server_node::NodeHandle;
use tokio::time::sleep;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::cli::etcd";

const CONFIRMED: &str = "the cluster has confirmed this member (for scripts that wait for etcd's words: established \
                         TCP streaming connection with remote peer)";
const REMOVED: &str = "the member has been permanently removed from the cluster, and exits. To bring it back, move \
                       its data directory away, or `member` in it, run `etcdctl member add`, and start it as that command says";

/// The pause between two attempts to have the member confirmed.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a removed member goes on: the others may still need its messages, and a client its response.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// Returns after the node was removed from its cluster.
pub(super) async fn wait(node: NodeHandle) {
    tokio::select! {
        () = until_removed(&node) => {}
        () = log_confirmation(&node) => {}
    }
    tracing::error!(target: TARGET, "{REMOVED}");
    sleep(LINGER_TIME).await;
}

async fn until_removed(node: &NodeHandle) {
    if node.history().wait_for(|history| history.removal.is_some()).await.is_err() {
        // The node has stopped, and the process ends with the reason.
        std::future::pending::<()>().await;
    }
}

/// Never returns.
async fn log_confirmation(node: &NodeHandle) {
    // A member that was removed while it was down still finds a leader. After a read it knows of its removal.
    while node.leadership().leader.is_none()
        || !node.is_witness() && node.read_barrier(ReadConsistency::Linearizable).await.is_err()
        || node.exclusion().is_some()
    {
        sleep(PAUSE).await;
    }
    tracing::info!(target: TARGET, "{CONFIRMED}");
    std::future::pending::<()>().await;
}
