//! When the state machine computes a digest.

use std::num::NonZeroU64;

use raft_core::ports::{StateDigest, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};

/// The index of the initial state. Its entry carries no command.
const INITIAL: LogIndex = LogId::FIRST_STATE.index;

/// The digests of one state machine: of its initial state, and after each entry whose index is a multiple of the
/// interval.
#[derive(Debug)]
pub(crate) struct DigestSchedule {
    /// `None` once the state machine has returned no digest.
    interval: Option<NonZeroU64>,
}

impl DigestSchedule {
    pub(crate) const fn new(interval: NonZeroU64) -> Self {
        Self { interval: Some(interval) }
    }

    /// Whether the state is to be flushed after this entry, for [`take`](Self::take). The initial state needs no
    /// flush.
    pub(crate) fn is_due(&self, index: LogIndex) -> bool {
        index > INITIAL && self.interval.is_some_and(|interval| index.get() % interval == 0)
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
        let digest = machine.digest()?;
        self.interval = self.interval.filter(|_| digest.is_some());
        Ok(digest)
    }
}
