//! The persists of a node: their contents, their numbers, and how long the disk has made no progress.

use core::time::Duration;

use super::term::TermState;
use crate::log::{Log, LogChange};
use crate::ports::{BrokenMark, Persist};
use crate::recorded::recorded;
use crate::types::{PersistId, Timestamp};

/// Makes the persists of a node and watches their completion.
#[derive(Clone, Debug, Default)]
pub(crate) struct Persists {
    /// The last persist that was emitted.
    last: PersistId,
    /// The last persist with a new term or vote.
    last_hard_state: PersistId,
    /// The last persist that is durable, with all before it.
    durable: PersistId,
    /// While a persist is outstanding: when one last completed, or else when it was emitted.
    waiting_since: Option<Timestamp>,
    /// The mark that the next persist carries.
    broken: Option<BrokenMark>,
}

recorded!(Persists { last, last_hard_state, durable, waiting_since, broken });

/// Whether a persist carries a term or a vote that the one before it does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CarriesHardState {
    Yes,
    No,
}

impl Persists {
    /// Whether anything has changed since the last persist.
    #[inline]
    pub(super) fn is_due(&self, term: &TermState, log: &Log) -> bool {
        log.has_changed() || term.has_changed() || self.broken.is_some()
    }

    /// The persist with what has changed since the last one.
    #[inline]
    pub(super) fn emit(&mut self, term: &mut TermState, log: &mut Log, now: Timestamp) -> Persist {
        let id = self.next();
        let change = log.emit_change(id);
        let hard_state =
            if term.has_changed() { CarriesHardState::Yes } else { CarriesHardState::No };
        self.on_emitted(hard_state, now);
        term.on_emitted();
        let LogChange { reset, truncate_from, entries } = change.unwrap_or_default();
        Persist {
            id,
            // In every persist: it carries the commit index, from which a restart proceeds.
            hard_state: Some(term.hard_state()),
            reset,
            truncate_from,
            entries,
            broken: self.broken.take(),
        }
    }

    /// The next persist marks the log as broken.
    pub(super) fn mark_broken(&mut self, mark: BrokenMark) {
        self.broken = Some(mark);
    }

    /// The number of the next persist.
    pub(crate) const fn next(&self) -> PersistId {
        PersistId(self.last.get() + 1)
    }

    /// The last persist that is known to be durable, with all before it.
    pub(crate) const fn durable(&self) -> PersistId {
        self.durable
    }

    /// The last persist with a new term or vote: once it is durable, they are.
    pub(crate) const fn last_hard_state(&self) -> PersistId {
        self.last_hard_state
    }

    /// Whether the node's current term and vote are durable.
    pub(crate) const fn hard_state_is_durable(&self, term: &TermState) -> bool {
        !term.has_changed() && self.last_hard_state.get() <= self.durable.get()
    }

    /// The next persist is emitted.
    pub(super) fn on_emitted(&mut self, hard_state: CarriesHardState, now: Timestamp) {
        self.last = self.next();
        if hard_state == CarriesHardState::Yes {
            self.last_hard_state = self.last;
        }
        self.waiting_since.get_or_insert(now);
    }

    /// Every persist up to this number is durable. A repeated report has no effect.
    #[inline]
    pub(super) fn on_durable(&mut self, id: PersistId, now: Timestamp) {
        assert!(id <= self.last, "only persists that were emitted are reported as durable");
        if id > self.durable {
            self.durable = id;
            self.waiting_since = (id < self.last).then_some(now);
        }
    }

    /// Whether a persist is outstanding.
    pub(crate) const fn is_outstanding(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// How long the disk has made no progress; zero while no persist is outstanding.
    pub(crate) fn waiting(&self, now: Timestamp) -> Duration {
        self.waiting_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Whether a persist is outstanding and none has completed for `timeout`.
    pub(crate) fn is_stalled(&self, now: Timestamp, timeout: Duration) -> bool {
        self.waiting_since.is_some_and(|since| now.since(since) >= timeout)
    }
}
