//! Readers that keep a sweep from removing the revisions that they read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_server_protocol::commands::Revision;

/// The holds of one database.
#[derive(Default, Debug)]
pub(crate) struct Holds(Arc<Mutex<State>>);

#[derive(Default, Debug)]
struct State {
    /// Earlier revisions cannot be held. Never falls.
    released: Revision,
    held: BTreeMap<Revision, usize>,
}

/// Keeps a revision and all later ones readable until it is dropped, even if they are compacted meanwhile.
#[derive(Debug)]
pub(crate) struct Hold {
    state: Arc<Mutex<State>>,
    revision: Revision,
}

impl Holds {
    /// `None` if a sweep may have removed the revision.
    pub(crate) fn hold(&self, revision: Revision) -> Option<Hold> {
        let mut state = lock(&self.0);
        if revision < state.released {
            return None;
        }
        *state.held.entry(revision).or_default() += 1;
        Some(Hold { state: Arc::clone(&self.0), revision })
    }

    /// Whether a hold is one of these, and keeps a revision readable.
    pub(crate) fn has(&self, hold: &Hold, revision: Revision) -> bool {
        Arc::ptr_eq(&self.0, &hold.state) && hold.revision <= revision
    }

    /// Releases the revisions before this one for a sweep, up to the oldest one that is held. Returns that, or else this one.
    pub(crate) fn release_before(&self, revision: Revision) -> Revision {
        let mut state = lock(&self.0);
        let oldest = state.held.keys().next().map_or(revision, |held| revision.min(*held));
        state.released = state.released.max(oldest);
        oldest
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        let holders = state.held.entry(self.revision).or_insert(1);
        *holders -= 1;
        if *holders == 0 {
            state.held.remove(&self.revision);
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_is_either_held_or_released() {
        let holds = Holds::default();
        let [first, second] = [5, 5].map(|revision| holds.hold(Revision(revision)).unwrap());
        assert_eq!(holds.release_before(Revision(9)), Revision(5));
        assert!(holds.hold(Revision(4)).is_none());
        drop(first);
        assert_eq!(holds.release_before(Revision(6)), Revision(5));
        drop(second);
        assert_eq!(holds.release_before(Revision(6)), Revision(6));
        assert!(holds.hold(Revision(5)).is_none());
    }
}
