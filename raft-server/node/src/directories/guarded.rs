//! An engine that is closed only while its directories are in place.

use std::ops::{Deref, DerefMut};

use raft_storage::data_directory::DirectoryChanged;

use super::set::Directories;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::directories";

const PRESENT: &str = "only the end of the guard takes the engine";

/// An engine that is never dropped once one of these directories has changed.
///
/// It may have resolved its path, and would delete files of another directory when it is closed: SQLite removes the
/// write-ahead log that it finds there. For the engine's data, to be left open is a crash.
#[derive(Debug)]
pub struct Guarded<T> {
    engine: Option<T>,
    directories: Directories,
}

impl<T> Guarded<T> {
    /// Guards an engine.
    pub const fn new(engine: T, directories: Directories) -> Self {
        Self { engine: Some(engine), directories }
    }

    /// As [`Directories::check`].
    ///
    /// # Errors
    /// When a directory has changed.
    pub fn check(&self) -> Result<(), DirectoryChanged> {
        self.directories.check()
    }

    /// Passes the engine on to its next guard.
    pub fn into_inner(mut self) -> T {
        self.engine.take().expect(PRESENT)
    }
}

impl<T> Deref for Guarded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.engine.as_ref().expect(PRESENT)
    }
}

impl<T> DerefMut for Guarded<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.engine.as_mut().expect(PRESENT)
    }
}

impl<T> Drop for Guarded<T> {
    fn drop(&mut self) {
        let Some(engine) = self.engine.take() else { return };
        match self.directories.check() {
            Ok(()) => drop(engine),
            Err(changed) => {
                let directory = changed.path.display();
                tracing::debug!(target: TARGET, %directory, "the state machine is not closed");
                // The directories stay open too: the engine may still use the paths through them.
                std::mem::forget((engine, std::mem::take(&mut self.directories)));
            }
        }
    }
}
