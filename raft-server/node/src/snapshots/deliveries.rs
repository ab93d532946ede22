//! Received snapshots until the core has handled their messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::LogId;

/// The core may not install a snapshot that was received completely: its message may be of a leader that
/// was superseded meanwhile. Such a snapshot is removed, because the next one needs its space.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// How many messages of each snapshot are on their way to the core.
    pending: BTreeMap<LogId, u64>,
    /// The snapshots that are being removed.
    discarded: BTreeSet<LogId>,
}

impl Deliveries {
    /// A message that installs this snapshot is about to be passed to the core. Returns false if the
    /// snapshot is being removed: then it must not be passed.
    pub(super) fn begin(&self, last: LogId) -> bool {
        let mut state = self.state();
        let may_begin = !state.discarded.contains(&last);
        if may_begin {
            *state.pending.entry(last).or_default() += 1;
        }
        may_begin
    }

    /// The message is not passed to the core: the snapshot was removed before.
    pub(super) fn cancel(&self, last: LogId) {
        let mut state = self.state();
        match state.pending.remove(&last).unwrap_or(1) - 1 {
            0 => {}
            pending => drop(state.pending.insert(last, pending)),
        }
    }

    /// The core has handled a message. Returns whether the snapshot is to be removed: it is not
    /// needed, and no other message may install it.
    pub(crate) fn end(&self, last: LogId, is_needed: bool) -> bool {
        let mut state = self.state();
        let pending = state.pending.remove(&last).unwrap_or(1) - 1;
        if pending > 0 {
            state.pending.insert(last, pending);
            return false;
        }
        !is_needed && state.discarded.insert(last)
    }

    /// The snapshot is removed: it may be received again.
    pub(super) fn on_removed(&self, last: LogId) {
        self.state().discarded.remove(&last);
    }

    /// Each change is made as a whole, so the state is consistent after a panic under the lock.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    /// Otherwise the log would be reset to a snapshot that no longer exists.
    #[test]
    fn a_snapshot_is_removed_only_if_no_message_may_install_it() {
        let (deliveries, last) = (Deliveries::default(), LogId::new(Term(2), LogIndex(70)));
        assert!(deliveries.begin(last) && deliveries.begin(last));
        assert!(!deliveries.end(last, false), "another leader offers it, too");
        assert!(deliveries.end(last, false));
        assert!(!deliveries.begin(last), "it is being removed");
        deliveries.on_removed(last);
        assert!(deliveries.begin(last));
        deliveries.cancel(last);
        assert!(deliveries.begin(last), "nothing is being removed");
        assert!(!deliveries.end(last, true));
    }
}
