//! Whether this node may serve clients: it has applied its log after the start, and takes part in its cluster.
//!
//! The store has no write-ahead log, so after a crash it is in an earlier state until the log is applied again.

use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use raft_core::LogIndex;
use raft_server_store::etcd_types::Error;
use tokio::time::{sleep, timeout};

use super::state::Services;

/// How often a node that starts looks how far it is.
const REPLAY_INTERVAL: Duration = Duration::from_millis(5);
/// For so many election timeouts a node that starts waits to learn that its last entries are committed.
const TIMEOUTS_FOR_LAST_ENTRIES: u32 = 3;

impl Services {
    /// Waits until the store has the state from before the start, as far as this node can know it.
    pub(crate) async fn until_replayed(&self) -> Result<(), Error> {
        let readiness = &self.0.readiness;
        if readiness.has_replayed_now.load(Acquire) {
            return Ok(());
        }
        let mut has_replayed = readiness.has_replayed.subscribe();
        // Then the client turns to another node.
        let time_max = (TIMEOUTS_FOR_LAST_ENTRIES + 1) * self.election_timeout();
        let waited = Box::pin(timeout(time_max, has_replayed.wait_for(|it| *it))).await.map(drop);
        waited.map_err(|_| Error::unavailable(&"this node has started, and still applies its log"))
    }

    /// Waits until this node has every write that was acknowledged before its start. That needs a quorum.
    pub(super) async fn until_caught_up(&self) -> Result<(), Error> {
        if self.0.readiness.has_caught_up.load(Acquire) {
            return Ok(());
        }
        self.prepare_read(false).await
    }

    pub(super) fn note_caught_up(&self) {
        let has_caught_up = &self.0.readiness.has_caught_up;
        if !has_caught_up.load(Acquire) {
            has_caught_up.store(true, Release);
        }
    }

    /// Whether this node gets no further changes: it is removed, not admitted, contradicts its leader, or cannot apply.
    pub(crate) fn is_excluded(&self) -> bool {
        *self.0.readiness.is_excluded.borrow()
    }

    pub(crate) async fn until_excluded(&self) {
        // The sender exists as long as the services.
        let _ = self.0.readiness.is_excluded.subscribe().wait_for(|it| *it).await;
    }

    pub(super) async fn follow_replay(self) {
        let at_start = self.0.node.status().await.raft;
        self.until_applied(at_start.commit_index).await;
        // The commit index is stored with the next entries only, so the last ones may have been served too.
        let patience = TIMEOUTS_FOR_LAST_ENTRIES * self.election_timeout();
        let _ = timeout(patience, self.until_applied(at_start.last_log.index)).await;
        self.0.readiness.has_replayed_now.store(true, Release);
        self.0.readiness.has_replayed.send_replace(true);
    }

    /// An entry that a leader has removed is not waited for.
    async fn until_applied(&self, index: LogIndex) {
        loop {
            let raft = self.0.node.status().await.raft;
            if raft.applied_index >= index.min(raft.last_log.index) {
                return;
            }
            sleep(REPLAY_INTERVAL).await;
        }
    }
}
