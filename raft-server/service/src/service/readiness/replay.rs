//! Follows a node that starts until it has applied its log.

use std::sync::Arc;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;

use raft_core::{LogIndex, Participation, Status};
use tokio::time::{sleep, timeout};

use super::{Readiness, Replay, TIMEOUTS_FOR_LAST_ENTRIES, has_joined};

/// How often a node that starts looks how far it is.
const REPLAY_INTERVAL: Duration = Duration::from_millis(5);

impl Readiness {
    /// Clients also wait for `until_checked`, which gets the time for which it may lack a leader.
    pub(crate) async fn follow_replay<F: Future<Output = ()>>(
        self: Arc<Self>,
        until_checked: impl FnOnce(Duration) -> F,
    ) {
        let (at_start, replay) = (self.replica.node.status().await.raft, &self.replay);
        let patience = TIMEOUTS_FOR_LAST_ENTRIES * self.replica.election_timeout();
        let committed = if at_start.last_log.index == LogIndex(0) {
            replay.send_replace(Replay::NothingYet);
            self.until_leader_is_known().await;
            replay.send_replace(Replay::Running);
            Some(self.commit_index_of_leader().await)
        } else {
            self.until_applied(at_start.commit_index).await;
            if has_joined(&at_start) {
                // The commit index is stored with the next entries only, so the last ones may have been served too.
                let _ = timeout(patience, self.until_applied(at_start.last_log.index)).await;
                None
            } else {
                match timeout(patience, self.commit_index_of_leader()).await {
                    // Its state is one from before it was added.
                    Err(_) if !is_member(&at_start) => {
                        replay.send_replace(Replay::Overdue);
                        Some(self.commit_index_of_leader().await)
                    }
                    committed => committed.ok(),
                }
            }
        };
        if let Some(committed) = committed {
            self.catch_up(committed).await;
        }
        until_checked(patience).await;
        self.has_replayed_now.store(true, Release);
        replay.send_replace(Replay::Done);
    }

    /// A new member may take minutes. Its clients do not wait for that.
    async fn catch_up(&self, committed: LogIndex) {
        let applied = async |interval| {
            while self.replica.node.status().await.raft.applied_index < committed {
                sleep(interval).await;
            }
        };
        if timeout(self.replay_wait_max(), applied(REPLAY_INTERVAL)).await.is_err() {
            self.replay.send_replace(Replay::Overdue);
            applied(10 * REPLAY_INTERVAL).await;
        }
    }

    async fn until_leader_is_known(&self) {
        // It fails only once the node has stopped, which ends this task.
        let _ = self.replica.node.subscribe().wait_for(|known| known.leader.is_some()).await;
    }

    async fn commit_index_of_leader(&self) -> LogIndex {
        loop {
            self.until_leader_is_known().await;
            let raft = self.replica.node.status().await.raft;
            if raft.leader.is_some() && raft.commit_index_seen > LogIndex(0) {
                return raft.commit_index_seen;
            }
            sleep(REPLAY_INTERVAL).await;
        }
    }

    /// An entry that a leader has removed is not waited for.
    async fn until_applied(&self, index: LogIndex) {
        loop {
            let raft = self.replica.node.status().await.raft;
            if raft.applied_index >= index.min(raft.last_log.index) {
                return;
            }
            sleep(REPLAY_INTERVAL).await;
        }
    }
}

fn is_member(status: &Status) -> bool {
    matches!(status.participation, Participation::Voter | Participation::Learner)
}
