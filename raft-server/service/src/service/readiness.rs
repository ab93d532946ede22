//! Whether this node may serve clients: it has applied its log after the start, and takes part in its cluster.
//!
//! The store has no write-ahead log, so after a crash it is in an earlier state until the log is applied again.
//! A new member passes through all earlier states, with their rights.

use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use raft_core::{LogIndex, Participation, Status};
use raft_server_store::etcd_types::Error;
use tokio::time::{sleep, timeout};

use super::state::{Replay, Services};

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
        let mut replay = readiness.replay.subscribe();
        let has_ended = |replay: &Replay| match replay {
            Replay::Running => false,
            Replay::NothingYet => self.0.node.leadership().leader.is_none(),
            Replay::Overdue | Replay::Done => true,
        };
        match Box::pin(timeout(self.replay_wait_max(), replay.wait_for(has_ended))).await {
            Ok(Ok(replay)) if *replay != Replay::Overdue => Ok(()),
            Ok(_) | Err(_) => {
                Err(Error::unavailable(&"this node has started, and still applies its log"))
            }
        }
    }

    /// Waits until this node has every write that was acknowledged before its start. That needs a quorum.
    pub(super) async fn until_caught_up(&self) -> Result<(), Error> {
        if self.0.readiness.has_caught_up.load(Acquire) {
            return Ok(());
        }
        self.prepare_read(false).await
    }

    /// Checks that this node knows whether its cluster requires a login. A new member starts without any user, and
    /// would take everybody for an administrator. One that has served before needs no quorum.
    pub(crate) async fn check_access_is_known(&self) -> Result<(), Error> {
        const TEXT: &str = "this member has not caught up with its cluster yet, and does not know who may administer \
                            it: read its log, or /explain at a metrics URL";
        self.until_replayed().await?;
        if self.0.readiness.has_caught_up.load(Acquire)
            || self.0.reader.tables(|tables| tables.users.is_enabled)
        {
            return Ok(());
        }
        let raft = self.0.node.status().await.raft;
        // The entry that admits a node follows all that was committed before the node began.
        let has_applied = raft.applied_index >= raft.commit_index.min(raft.membership_version);
        let is_known = (has_joined(&raft) && has_applied)
            || (raft.leader.is_some() && self.read_barrier().await.is_ok());
        if is_known { Ok(()) } else { Err(Error::unavailable(&TEXT)) }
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
        let (at_start, replay) = (self.0.node.status().await.raft, &self.0.readiness.replay);
        let patience = TIMEOUTS_FOR_LAST_ENTRIES * self.election_timeout();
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
        self.until_checked(patience).await;
        self.0.readiness.has_replayed_now.store(true, Release);
        replay.send_replace(Replay::Done);
    }

    /// A new member may take minutes. Its clients do not wait for that.
    async fn catch_up(&self, committed: LogIndex) {
        let applied = async |interval| {
            while self.0.node.status().await.raft.applied_index < committed {
                sleep(interval).await;
            }
        };
        if timeout(self.replay_wait_max(), applied(REPLAY_INTERVAL)).await.is_err() {
            self.0.readiness.replay.send_replace(Replay::Overdue);
            applied(10 * REPLAY_INTERVAL).await;
        }
    }

    /// Then the client turns to another node.
    fn replay_wait_max(&self) -> Duration {
        (TIMEOUTS_FOR_LAST_ENTRIES + 1) * self.election_timeout()
    }

    async fn until_leader_is_known(&self) {
        // It fails only once the node has stopped, which ends this task.
        let _ = self.0.node.subscribe().wait_for(|known| known.leader.is_some()).await;
    }

    async fn commit_index_of_leader(&self) -> LogIndex {
        loop {
            self.until_leader_is_known().await;
            let raft = self.0.node.status().await.raft;
            if raft.leader.is_some() && raft.commit_index_seen > LogIndex(0) {
                return raft.commit_index_seen;
            }
            sleep(REPLAY_INTERVAL).await;
        }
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

/// Whether its log has reached the entry that admits the node.
fn has_joined(status: &Status) -> bool {
    match status.participation {
        Participation::Voter | Participation::Learner => {
            status.membership.incarnation(status.node).is_some()
        }
        Participation::Removed => true,
        Participation::NotAMember | Participation::NotAdmitted { .. } => false,
    }
}

fn is_member(status: &Status) -> bool {
    matches!(status.participation, Participation::Voter | Participation::Learner)
}
