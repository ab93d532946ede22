//! The directories of a node or a host, and the thread that checks them.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use raft_core::ports::LogStore;
use raft_storage::data_directory::{DirectoryChanged, HeldDirectory};

/// The time between two checks of the thread.
const INTERVAL: Duration = Duration::from_millis(200);

/// The directories whose change stops a node. Clones keep them open.
#[derive(Clone, Debug, Default)]
pub struct Directories(Vec<HeldDirectory>);

/// The thread that checks directories ends when this is dropped.
#[derive(Debug)]
pub struct DirectoryWatch {
    _running: Sender<()>,
}

impl Directories {
    /// The held directory through which a path leads, if there is one.
    #[must_use]
    pub fn containing(path: &Path) -> Self {
        Self(HeldDirectory::containing(path).into_iter().collect())
    }

    /// Adds a directory.
    pub fn add(&mut self, directory: HeldDirectory) {
        if !self.0.iter().any(|it| it.path() == directory.path()) {
            self.0.push(directory);
        }
    }

    /// Adds the directory of a log. A store of the embedder may name one that cannot be opened, and then reports that itself.
    pub fn add_log(&mut self, store: &dyn LogStore) {
        if let Some(Ok(directory)) = store.directory().map(HeldDirectory::open) {
            self.add(directory);
        }
    }

    /// The directories, the first one added first.
    pub fn iter(&self) -> impl Iterator<Item = &HeldDirectory> {
        self.0.iter()
    }

    /// As [`HeldDirectory::check`].
    ///
    /// # Errors
    /// When a directory has changed.
    pub fn check(&self) -> Result<(), DirectoryChanged> {
        self.iter().try_for_each(HeldDirectory::check)
    }

    /// As [`HeldDirectory::last_check`].
    ///
    /// # Errors
    /// When a check has found a change.
    pub fn last_check(&self) -> Result<(), DirectoryChanged> {
        self.iter().try_for_each(HeldDirectory::last_check)
    }

    /// Checks the directories until one has changed, on a thread of its own: the file system may not respond, and an idle node
    /// calls no store. Without directories there is no thread.
    ///
    /// # Errors
    /// When the system refuses the thread.
    pub fn watch(
        &self,
        thread_name: String,
        on_change: impl FnOnce(DirectoryChanged) + Send + 'static,
    ) -> io::Result<DirectoryWatch> {
        let (directories, (running, ended)) = (self.clone(), mpsc::channel());
        let watch = move || {
            while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Err(changed) = directories.check() {
                    return on_change(changed);
                }
            }
        };
        if !self.is_empty() {
            thread::Builder::new().name(thread_name).spawn(watch)?;
        }
        Ok(DirectoryWatch { _running: running })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
