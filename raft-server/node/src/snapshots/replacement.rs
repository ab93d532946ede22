//! The first state of a founder, while that of its leader replaces it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::ports::{SnapshotError, SnapshotStore};
use raft_core::{LogId, NodeId};

/// How far the replacement has come. The driver begins and ends it, and the threads of the transport do the rest.
#[derive(Debug, Default)]
pub(crate) struct Replacement(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    stage: Stage,
    /// Set once the state of this node is set aside, with the place of the copy if the store has kept one.
    kept_at: Option<Option<String>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    None,
    Wanted,
    /// The store is about to publish another first state.
    Publishing,
    /// It has that of this node, and the state machine does not.
    Received(NodeId),
}

impl Replacement {
    pub(crate) fn begin(&self) {
        self.advance(Stage::None, Stage::Wanted);
    }

    /// Returns false if it is too late.
    pub(crate) fn cancel(&self) -> bool {
        self.advance(Stage::Wanted, Stage::None)
    }

    /// Ends it if a first state has arrived, and returns its sender.
    pub(crate) fn take_received(&self) -> Option<NodeId> {
        let Stage::Received(from) = self.state().stage else { return None };
        self.advance(Stage::Received(from), Stage::None).then_some(from)
    }

    pub(crate) fn kept_at(&self) -> Option<String> {
        self.state().kept_at.clone().flatten()
    }

    /// Called before a snapshot is received. Returns whether the first state waits to be replaced.
    pub(super) fn prepare(&self, store: &dyn SnapshotStore) -> Result<bool, SnapshotError> {
        let is_wanted = self.state().stage == Stage::Wanted;
        if is_wanted && self.state().kept_at.is_none() {
            let kept_at = store.set_aside(LogId::FIRST_STATE)?;
            self.state().kept_at = Some(kept_at);
        }
        Ok(is_wanted)
    }

    /// Publishes the first state of the node `from`; `None` if it is not wanted any more.
    pub(super) fn publish<T>(
        &self,
        from: NodeId,
        publish: impl FnOnce() -> Result<T, SnapshotError>,
    ) -> Option<Result<T, SnapshotError>> {
        let published = self.advance(Stage::Wanted, Stage::Publishing).then(publish)?;
        self.advance(
            Stage::Publishing,
            if published.is_ok() { Stage::Received(from) } else { Stage::Wanted },
        );
        Some(published)
    }

    fn advance(&self, from: Stage, to: Stage) -> bool {
        let mut state = self.state();
        let is_there = state.stage == from;
        if is_there {
            state.stage = to;
        }
        is_there
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
