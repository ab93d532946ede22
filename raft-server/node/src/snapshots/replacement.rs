//! The first state of a founder, while that of its leader replaces it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::LogId;
use raft_core::ports::{SnapshotError, SnapshotStore};

/// How far the replacement has come. The driver begins and ends it, and the threads of the transport do the rest.
#[derive(Debug, Default)]
pub(crate) struct Replacement(Mutex<Stage>);

#[derive(Clone, Debug, Default)]
enum Stage {
    #[default]
    None,
    Wanted,
    /// With the place of the copy, if the store has kept one.
    SetAside(Option<String>),
    Received(Option<String>),
}

impl Replacement {
    pub(crate) fn begin(&self) {
        let mut stage = self.stage();
        if matches!(*stage, Stage::None) {
            *stage = Stage::Wanted;
        }
    }

    /// Called before a snapshot is received. Returns whether the first state waits to be replaced.
    pub(super) fn prepare(&self, store: &dyn SnapshotStore) -> Result<bool, SnapshotError> {
        let stage = self.stage().clone();
        if matches!(stage, Stage::Wanted) {
            let kept_at = store.set_aside(LogId::FIRST_STATE)?;
            *self.stage() = Stage::SetAside(kept_at);
        }
        Ok(matches!(stage, Stage::Wanted | Stage::SetAside(_)))
    }

    /// A snapshot of the leader is in the store.
    pub(super) fn on_received(&self) {
        let mut stage = self.stage();
        if let Stage::SetAside(kept_at) = &mut *stage {
            *stage = Stage::Received(kept_at.take());
        }
    }

    /// Returns where the first state is kept, if a snapshot has arrived.
    pub(crate) fn end(&self) -> Option<Option<String>> {
        let mut stage = self.stage();
        let Stage::Received(kept_at) = stage.clone() else { return None };
        *stage = Stage::None;
        Some(kept_at)
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
