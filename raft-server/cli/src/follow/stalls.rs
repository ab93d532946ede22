//! How long a watch waits for events that its member has, and does not send.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

const SILENCES_MAX: u32 = 64;
const REVISIONS_MAX: usize = 16;

/// The silences that a watch bears, for the revisions after which one was given up.
///
/// The first watch is given up soon, because its connection may be dead. Each further one waits twice as long, because
/// a slow member begins its work again for each.
#[derive(Default, Debug)]
pub(super) struct Stalls {
    borne: RefCell<BTreeMap<i64, u32>>,
    is_impatient: Cell<bool>,
}

impl Stalls {
    /// From now on, every watch is given up at its first silence.
    pub(super) fn end_patience(&self) {
        self.is_impatient.set(true);
    }

    /// Whether to give up a watch that has had so many silences since this revision.
    pub(super) fn gives_up(&self, revision: i64, silences: u32) -> bool {
        let mut borne = self.borne.borrow_mut();
        if !self.is_impatient.get() && silences < borne.get(&revision).copied().unwrap_or(1) {
            return false;
        }
        if borne.len() >= REVISIONS_MAX {
            borne.pop_first();
        }
        borne.insert(revision, SILENCES_MAX.min(2 * silences));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a fixed time, a source that needs longer would never deliver the revision.
    #[test]
    fn each_watch_that_stalls_at_the_same_revision_waits_twice_as_long() {
        let stalls = Stalls::default();
        let borne = |revision| (1..100).find(|silences| stalls.gives_up(revision, *silences));
        assert_eq!([7, 7, 9, 7, 7].map(borne), [1, 2, 1, 4, 8].map(Some));
        stalls.end_patience();
        assert_eq!([7, 7].map(borne), [Some(1); 2]);
    }
}
