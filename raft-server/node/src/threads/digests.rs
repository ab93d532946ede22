//! When the state machine computes a digest.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{DigestSink, StateDigest, StateMachine, StorageFailure};
use raft_core::{Entry, LogId, LogIndex, Payload};

use crate::mailbox::{DeferredDigest, Mailbox};

/// The index of the initial state. Its entry carries no command.
const INITIAL: LogIndex = LogId::FIRST_STATE.index;

/// The entries between two digests by default.
const DIGEST_INTERVAL: NonZeroU64 = NonZeroU64::new(10_000).expect("it is not zero");

/// The time for a digest that each default interval permits.
const TIME_PER_INTERVAL_MS: u128 = 50;

/// The digests of one state machine: of its initial state, after each entry whose index is a multiple of the
/// interval, and after each change of the membership, so that a new member is compared at once.
#[derive(Debug)]
pub(crate) struct DigestSchedule {
    /// `None` once the state machine has returned no digest.
    interval: Option<NonZeroU64>,
    /// Whether the interval follows the time that a digest takes.
    adapts: bool,
    /// The last change of the membership that was applied.
    pub(crate) membership: LogIndex,
}

impl DigestSchedule {
    pub(crate) fn new(chosen: Option<NonZeroU64>, is_simulated: bool) -> Self {
        let adapts = chosen.is_none() && !is_simulated;
        Self { interval: chosen.or(Some(DIGEST_INTERVAL)), adapts, membership: LogIndex::ZERO }
    }

    /// Whether the state is to be flushed after this entry, for [`take`](Self::take). The initial state needs no
    /// flush.
    pub(crate) fn is_due(&self, index: LogIndex) -> bool {
        let is_due = |interval| index.get() % interval == 0 || index == self.membership;
        index > INITIAL && self.interval.is_some_and(is_due)
    }

    /// Whether a digest may be due after this entry. The entry need not be applied yet.
    pub(crate) fn may_follow(&self, entry: &Entry) -> bool {
        entry.index() == INITIAL
            || matches!(entry.payload, Payload::Membership(_))
            || self.is_due(entry.index())
    }

    /// The digest of the state after this entry, if one is due.
    pub(crate) fn take(
        &mut self,
        index: LogIndex,
        machine: &mut dyn StateMachine,
    ) -> Result<Option<StateDigest>, StorageFailure> {
        if index == INITIAL {
            return machine.initial_digest();
        }
        if !self.is_due(index) {
            return Ok(None);
        }
        let began = std::time::Instant::now();
        let digest = machine.state_digest()?;
        if self.adapts {
            self.interval =
                Some(longer_digest_interval(began.elapsed()).unwrap_or(DIGEST_INTERVAL));
        }
        self.interval = self.interval.filter(|_| digest.is_some());
        Ok(digest)
    }
}

/// The interval for digests that take this long, unless the default one permits that.
pub(crate) fn longer_digest_interval(time: Duration) -> Option<NonZeroU64> {
    // With powers of two, members of different speeds still have indexes in common.
    let factor = time.as_millis().div_ceil(TIME_PER_INTERVAL_MS).next_power_of_two();
    NonZeroU64::new(DIGEST_INTERVAL.get() << factor.ilog2().min(10)).filter(|_| factor > 1)
}

/// Passes the digests that the state machine computes on another thread to the driver.
pub(crate) struct DeferredDigests(pub(crate) Arc<Mailbox>);

impl DigestSink for DeferredDigests {
    fn begin(&self, index: LogIndex) {
        self.0.post(|arrivals| arrivals.deferred_digests.push(DeferredDigest::Begun(index)));
    }

    fn end(&self, index: LogIndex, digest: Option<StateDigest>) {
        self.0
            .post(|arrivals| arrivals.deferred_digests.push(DeferredDigest::Ended(index, digest)));
    }
}
