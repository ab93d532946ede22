//! The stores that this process has open.

use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::held::HeldDirectory;
use super::names::shown;

/// The names of their directories. A name may be that of several, if a directory was replaced.
static OPEN: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static CLOSED: Condvar = Condvar::new();

/// Counts the store in a directory as open until it is dropped.
#[derive(Debug)]
pub(super) struct OpenStore(HeldDirectory);

impl OpenStore {
    pub(super) fn new(directory: HeldDirectory) -> Self {
        open().push(directory.name().to_owned());
        Self(directory)
    }
}

impl Drop for OpenStore {
    fn drop(&mut self) {
        let mut open = open();
        if let Some(position) = open.iter().position(|name| name == self.0.name()) {
            open.swap_remove(position);
        }
        CLOSED.notify_all();
    }
}

/// Waits until this process has closed the stores that it has opened in or below a directory, at most for `timeout`. Returns
/// whether that is so. It touches no file: another directory may be at that path by now.
///
/// A process that exits while a database is open may abort. Call this before the exit if other threads may still be closing
/// the stores.
#[must_use]
pub fn wait_until_closed(directory: &Path, timeout: Duration) -> bool {
    let directory = shown(directory);
    let is_open = |open: &mut Vec<PathBuf>| open.iter().any(|name| name.starts_with(&directory));
    let waited = CLOSED.wait_timeout_while(open(), timeout, is_open);
    !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
}

/// Each change of the list is complete, so it is consistent after a panic under the lock.
fn open() -> MutexGuard<'static, Vec<PathBuf>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}
