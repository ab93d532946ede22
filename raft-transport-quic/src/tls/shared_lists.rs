//! The files of revocation lists that the ports of one process share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The files of the revocation lists of all ports of a process. Clones share them.
///
/// A [loader](super::LoadOptions::shared_lists) adds its own file, and obeys the other files too. So a list applies at every
/// port that trusts its authority.
#[derive(Clone, Default, Debug)]
pub struct SharedLists(Arc<Mutex<BTreeSet<PathBuf>>>);

impl SharedLists {
    /// Adds a file. A loader that exists already takes it for a change of its files.
    pub fn add(&self, file: PathBuf) {
        self.files().insert(file);
    }

    pub(super) fn other_than(&self, own: Option<&Path>) -> Vec<PathBuf> {
        self.files().iter().filter(|file| Some(file.as_path()) != own).cloned().collect()
    }

    fn files(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
