//! Skips to the floor of revisions, before a restored or imported cluster serves its first client.
//!
//! The members are restored at different times and must begin with the same state, so only a leader can read the clock.

use std::time::Duration;

use raft_server_node::recovery::clock_floor;
use raft_server_node::{Leading, ProposeError};
use raft_server_store::{RevisionFloor, Version4};
use tokio::time::sleep;

use super::replica::Replica;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::floor";

/// After a refusal, as while the leader commits the identity of the history.
const PAUSE: Duration = Duration::from_millis(5);

/// Waits until the store has skipped to the floor, if it has to. Proposes that whenever this node leads.
pub(super) async fn until_committed(replica: &Replica) {
    if !replica.reader.awaits_floor() {
        return;
    }
    let propose = async {
        while let Ok(leading) = replica.node.leading().await {
            propose_once(replica, &leading).await;
            leading.ended().await;
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = replica.until(|reader| !reader.awaits_floor()) => {}
        () = propose => {}
    }
}

/// The command states a distance, which every release applies. So it must be in the log only once: a leader has applied all
/// entries of earlier terms, and makes no further attempt after one that may take effect.
async fn propose_once(replica: &Replica, leading: &Leading) {
    let (term, newest) = (leading.term(), replica.reader.revision());
    // The term is not below the clock of the restore, nor below the operator's floor.
    let floor = RevisionFloor { revision: clock_floor(term).unwrap_or(term).get(), skipped_min: 1 };
    let command = Version4::Skip(floor.skipped_after(newest)).encode();
    while !leading.has_ended() && replica.reader.awaits_floor() {
        match replica.node.propose_in_term(term, command.clone()).await {
            Err(ProposeError::Refused(_)) => sleep(PAUSE).await,
            Ok(_) | Err(_) => break,
        }
    }
    if floor.revision <= newest.get() {
        tracing::warn!(
            target: TARGET,
            "revision {newest} is ahead of the clock, so another restore of the same data may use revisions again: \
             give it --term-floor"
        );
    }
}
