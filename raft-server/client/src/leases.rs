//! Leases: a time to live that keys share.

use std::time::Duration;

use raft_server_protocol::commands::{KeyValue, Outcome, Output, Put};
use raft_server_protocol::wire::{Call, LeaseId, Reply};
use tokio::time::Instant;

use crate::config::Retry;
use crate::error::Error;
use crate::exchange::other_reply;
use crate::handle::{Client, Revisioned};
use crate::moment::Moment;
use crate::nodes::Target;
use crate::outputs::mismatch;
use crate::progress::{Attempts, RetrySafety};
use crate::session::{self, Write};

/// A lease that was granted or renewed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease {
    /// Its id.
    pub id: LeaseId,
    /// How long it lasts without a renewal.
    pub time_to_live: Duration,
    /// When the call began. The cluster counts from a later moment.
    pub(crate) since: Moment,
}

impl Client {
    /// Grants a lease. Its time is rounded up to seconds, and to the shortest time of the cluster. After a lost
    /// response another one is granted; the first expires unused.
    ///
    /// # Errors
    /// When no node responds in time, or the client has too many leases.
    pub async fn grant(&self, time_to_live: Duration) -> Result<Lease, Error> {
        let seconds = time_to_live.as_nanos().div_ceil(1_000_000_000);
        let seconds = u64::try_from(seconds).unwrap_or(u64::MAX);
        self.lease(Call::Grant { seconds }, self.caller.deadline()).await
    }

    /// Gives a lease its whole time again. [`Client::keep_alive`] does that repeatedly.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`] when it has ended, and when no node responds in time.
    pub async fn renew(&self, lease: LeaseId) -> Result<Lease, Error> {
        self.lease(Call::Renew(lease), self.caller.deadline()).await
    }

    /// The time that a lease has left, rounded down to seconds.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`] when it has ended, and when no node responds in time.
    pub async fn time_left(&self, lease: LeaseId) -> Result<Duration, Error> {
        Ok(self.lease(Call::TimeLeft(lease), self.caller.deadline()).await?.time_to_live)
    }

    /// Ends a lease and deletes its keys.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`] when it had ended. See [`Error`] for what the others state about the outcome.
    pub async fn revoke(&self, lease: LeaseId) -> Result<(), Error> {
        let (reply, attempts) = self.reply(Call::Revoke(lease), RetrySafety::Deduplicated).await?;
        let was_revoked = reply == Reply::NoSuchLease(lease) && attempts == Attempts::Repeated;
        if was_revoked || matches!(reply, Reply::Written { .. }) {
            return Ok(());
        }
        Err(other_reply(&reply))
    }

    /// All leases, in the order of their grants.
    ///
    /// # Errors
    /// When no node responds in time.
    pub async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let (reply, _) = self.reply(Call::Leases, RetrySafety::Idempotent).await?;
        let Reply::Leases(leases) = reply else { return Err(other_reply(&reply)) };
        Ok(leases)
    }

    /// As [`Client::put`], and the key is deleted when the lease ends. A later put without a lease detaches it.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`] when the lease has ended; otherwise as for [`Client::put`]. Unless the node knows that
    /// every member runs release 0.1.2 or later, the put is sent once, and a lost response gives [`Error::Unknown`].
    pub async fn put_with_lease(
        &self,
        put: Put,
        lease: LeaseId,
    ) -> Result<Revisioned<Option<KeyValue>>, Error> {
        if self.caller.retry() == Retry::WhenSafe {
            return self.attach(put, lease, RetrySafety::Unsafe).await;
        }
        match session::command(&self.caller, Write::PutWithLease(put, lease)).await? {
            Output { revision, outcome: Outcome::Put { prev_kv } } => {
                Ok(Revisioned { revision, value: prev_kv })
            }
            Output { outcome: Outcome::Refused(refusal), .. } => Err(Error::Refused(refusal)),
            Output { outcome, .. } => Err(mismatch(outcome)),
        }
    }

    pub(crate) async fn attach(
        &self,
        put: Put,
        lease: LeaseId,
        safety: RetrySafety,
    ) -> Result<Revisioned<Option<KeyValue>>, Error> {
        let (reply, _) = self.reply(Call::Put(put, lease), safety).await?;
        let Reply::Written { revision, prev_kv } = reply else { return Err(other_reply(&reply)) };
        Ok(Revisioned { revision, value: prev_kv })
    }

    pub(crate) async fn lease(&self, call: Call, deadline: Instant) -> Result<Lease, Error> {
        let since = Moment::now();
        let called = self.caller.call(Target::Leader, call, RetrySafety::Idempotent, deadline);
        let ((reply, ..), _) = called.await?;
        let Reply::Lease { id, seconds } = reply else { return Err(other_reply(&reply)) };
        Ok(Lease { id, time_to_live: Duration::from_secs(seconds), since })
    }

    pub(crate) async fn reply(
        &self,
        call: Call,
        safety: RetrySafety,
    ) -> Result<(Reply, Attempts), Error> {
        let called = self.caller.call(Target::Leader, call, safety, self.caller.deadline());
        called.await.map(|((reply, ..), attempts)| (reply, attempts))
    }
}
