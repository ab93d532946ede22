//! Repeats requests to the node through elections.

use std::time::Duration;

use raft_core::Refusal;
use raft_server_store::etcd_types::Error;
use tokio::time::{Instant, sleep, timeout_at};

use super::Replica;

/// The pause before the next attempt.
pub(crate) const PAUSE: Duration = Duration::from_millis(10);

/// Why an attempt has no result.
pub(crate) enum Failed {
    /// It had no effect, and may succeed soon.
    ForNow(Error),
    Finally(Error),
}

impl Replica {
    /// Repeats an attempt until it has a result, or the time of a call is over.
    pub(crate) async fn attempts<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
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
pub(crate) const fn is_passing(refusal: &Refusal) -> bool {
    !matches!(refusal, Refusal::Stopped | Refusal::TooLarge { .. })
}

pub(crate) const fn error_of(refusal: &Refusal) -> Error {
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
