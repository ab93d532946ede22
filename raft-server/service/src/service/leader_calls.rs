//! Read barriers and calls to the leader, repeated through elections.

use std::time::Duration;

use raft_core::{ReadConsistency, Refusal};
use raft_server_node::ReadError;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::state::Services;

/// The pause before the next attempt.
pub(super) const PAUSE: Duration = Duration::from_millis(10);

/// Why an attempt has no result.
enum Failed {
    /// It had no effect, and may succeed soon.
    ForNow(Error),
    Finally(Error),
}

impl Services {
    /// Waits until this node has applied every write that was acknowledged before.
    pub(crate) async fn read_barrier(&self) -> Result<(), Error> {
        self.attempts(|| async {
            match self.0.node.read_barrier(ReadConsistency::Linearizable).await {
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

    /// Has the leader serve a call that may be repeated.
    pub(super) async fn call_leader(&self, call: &Call) -> Result<Reply, Error> {
        self.attempts(|| async {
            let mut leadership = self.0.node.subscribe();
            let known = leadership.borrow_and_update().leader;
            let leader = known.ok_or(Failed::ForNow(Error::NO_LEADER))?;
            let reply = async {
                if leader == self.0.config.node {
                    return self.serve_as_leader(call.clone()).await;
                }
                let sent =
                    timeout(2 * self.election_timeout(), self.0.peers.call(leader, call.clone()));
                sent.await.map_err(|_| Error::TIMED_OUT)?.map_err(|_| Error::NO_LEADER)?
            };
            let reply = tokio::select! {
                biased;
                reply = reply => reply,
                _ = leadership.changed() => Err(Error::NO_LEADER),
            };
            reply.map_err(Failed::ForNow)
        })
        .await
    }

    async fn attempts<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let deadline = self.deadline();
        loop {
            match timeout_at(deadline, attempt()).await.map_err(|_| Error::TIMED_OUT)? {
                Ok(done) => return Ok(done),
                Err(Failed::ForNow(_)) if Instant::now() + 2 * PAUSE < deadline => {
                    sleep(PAUSE).await
                }
                Err(Failed::ForNow(error) | Failed::Finally(error)) => return Err(error),
            }
        }
    }
}

/// Whether a request that was refused may succeed soon.
pub(super) const fn is_passing(refusal: &Refusal) -> bool {
    !matches!(refusal, Refusal::Stopped | Refusal::TooLarge { .. })
}

pub(super) const fn error_of(refusal: &Refusal) -> Error {
    match refusal {
        Refusal::Stopped => Error::STOPPED,
        Refusal::TooLarge { .. } => Error::TOO_LARGE,
        Refusal::Busy { .. } => Error::TOO_MANY_REQUESTS,
        Refusal::NotLeader { .. }
        | Refusal::NoLeader
        | Refusal::NotReady
        | Refusal::NoReadIndex
        | Refusal::TransferInProgress { .. }
        | Refusal::TooStale { .. }
        | Refusal::Membership(_)
        | Refusal::InvalidTarget { .. }
        | Refusal::NoTarget => Error::NO_LEADER,
    }
}
