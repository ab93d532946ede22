//! Whether this node may serve clients: it has applied its log after the start, and takes part in its cluster.
//!
//! The store has no write-ahead log, so after a crash it is in an earlier state until the log is applied again.
//! A new member passes through all earlier states, with their rights.

mod contact;
mod replay;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use raft_core::{Participation, ReadConsistency, Status};
use raft_server_node::ReadError;
use raft_server_store::etcd_types::Error;
use tokio::sync::watch;
use tokio::time::timeout;

use super::replica::Replica;
use super::replica::attempts::{Failed, error_of, is_passing};

/// For so many election timeouts a node that starts waits to learn that its last entries are committed.
const TIMEOUTS_FOR_LAST_ENTRIES: u32 = 3;

/// What this node has found out about itself since its start.
pub(crate) struct Readiness {
    replica: Arc<Replica>,
    replay: watch::Sender<Replay>,
    /// Whether the replay is done, without a lock.
    has_replayed_now: AtomicBool,
    has_caught_up: AtomicBool,
    is_excluded: watch::Sender<bool>,
    /// Whether the node names a leader that it no longer hears from, or may not follow.
    is_leader_silent: watch::Sender<bool>,
}

/// How far a node is with the entries that it must apply before it serves.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Replay {
    #[default]
    Running,
    /// It has no entry and no leader, and so no state that could be outdated.
    NothingYet,
    /// It runs for longer than a client waits.
    Overdue,
    Done,
}

impl Readiness {
    pub(super) fn new(replica: &Arc<Replica>) -> Self {
        Self {
            replica: Arc::clone(replica),
            replay: watch::Sender::default(),
            has_replayed_now: AtomicBool::new(false),
            has_caught_up: AtomicBool::new(false),
            is_excluded: watch::Sender::new(false),
            is_leader_silent: watch::Sender::new(false),
        }
    }

    /// Whether the replay is done. [`until_replayed`](Self::until_replayed) also ends at a node without entries and leader.
    pub(super) fn has_replayed(&self) -> bool {
        self.has_replayed_now.load(Acquire)
    }

    /// Waits until the store has the state from before the start, as far as this node can know it.
    pub(crate) async fn until_replayed(&self) -> Result<(), Error> {
        if self.has_replayed_now.load(Acquire) {
            return Ok(());
        }
        let mut replay = self.replay.subscribe();
        let has_ended = |replay: &Replay| match replay {
            Replay::Running => false,
            Replay::NothingYet => self.replica.node.leadership().leader.is_none(),
            Replay::Overdue | Replay::Done => true,
        };
        match Box::pin(timeout(self.replay_wait_max(), replay.wait_for(has_ended))).await {
            Ok(Ok(replay)) if *replay != Replay::Overdue => Ok(()),
            Ok(_) | Err(_) => {
                Err(Error::unavailable(&"this node has started, and still applies its log"))
            }
        }
    }

    /// Checks that this node knows whether its cluster requires a login. A new member starts without any user, and
    /// would take everybody for an administrator. One that has served before needs no quorum.
    pub(crate) async fn check_access_is_known(&self) -> Result<(), Error> {
        const TEXT: &str = "this member has not caught up with its cluster yet, and does not know who may administer \
                            it: read its log, or /explain at a metrics URL";
        self.until_replayed().await?;
        if self.has_caught_up() || self.replica.reader.tables(|tables| tables.users.is_enabled) {
            return Ok(());
        }
        let raft = self.replica.node.status().await.raft;
        // The entry that admits a node follows all that was committed before the node began.
        let has_applied = raft.applied_index >= raft.commit_index.min(raft.membership_version);
        let is_known = (has_joined(&raft) && has_applied)
            || (raft.leader.is_some() && self.read_barrier().await.is_ok());
        if is_known { Ok(()) } else { Err(Error::unavailable(&TEXT)) }
    }

    /// Whether a read barrier was passed since the start.
    pub(super) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Acquire)
    }

    /// Whether this node gets no further changes: it is removed, not admitted, contradicts its leader, or cannot apply.
    pub(crate) fn is_excluded(&self) -> bool {
        *self.is_excluded.borrow()
    }

    pub(crate) async fn until_excluded(&self) {
        // The sender exists as long as the services.
        let _ = self.is_excluded.subscribe().wait_for(|it| *it).await;
    }

    /// Whether clients wait for the check at the start.
    pub(super) fn is_checking_at_start(&self) -> bool {
        self.replica.config.options.corruption_check_at_start
            && !self.has_replayed_now.load(Acquire)
    }

    /// Waits until this node has applied every write that was acknowledged before.
    pub(crate) async fn read_barrier(&self) -> Result<(), Error> {
        self.replica
            .attempts(|| async {
                match self.replica.node.read_barrier(ReadConsistency::Linearizable).await {
                    Ok(_) => {
                        self.note_caught_up();
                        Ok(())
                    }
                    Err(ReadError::Refused(refusal)) if is_passing(&refusal) => {
                        Err(Failed::ForNow(error_of(&refusal)))
                    }
                    Err(ReadError::Refused(refusal)) => Err(Failed::Finally(error_of(&refusal))),
                    Err(ReadError::Stopped) => Err(Failed::Finally(Error::STOPPED)),
                    Err(ReadError::TimedOut) => Err(Failed::Finally(Error::TIMED_OUT)),
                    Err(error) => Err(Failed::Finally(Error::unavailable(&error))),
                }
            })
            .await
    }

    fn note_caught_up(&self) {
        if !self.has_caught_up() {
            self.has_caught_up.store(true, Release);
        }
    }

    /// Then the client turns to another node.
    fn replay_wait_max(&self) -> Duration {
        (TIMEOUTS_FOR_LAST_ENTRIES + 1) * self.replica.election_timeout()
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
