//! The directories that have the files of snapshots.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::Header;
use crate::data_directory::{DirectoryLock, shown};
use crate::removals::Removals;

const PREFIX: &str = "files-";

/// The directory with this number, beside the file of its snapshot. It keeps its name from its creation to its
/// removal, because readers open its files one after another.
pub(super) fn directory_beside(snapshot: &Path, number: u64) -> PathBuf {
    snapshot.with_file_name(format!("{PREFIX}{number}"))
}

/// The number of the directory that the file of a snapshot names. `None` if it names none, or cannot be read.
pub(super) fn named_by(snapshot: &Path) -> Option<u64> {
    let (header, _) = Header::read(&mut File::open(snapshot).ok()?).ok()?;
    Some(header.files?.number)
}

/// The number in the name of a directory; `None` for other names.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix(PREFIX)?.parse().ok()
}

/// Removes the directories among `paths` that no snapshot names: a crash has left them.
pub(super) fn remove_unnamed(
    paths: &[PathBuf],
    named: &BTreeSet<u64>,
    removals: &Removals,
) -> io::Result<()> {
    let is_unnamed = |path: &&PathBuf| number_of(path).is_some_and(|it| !named.contains(&it));
    paths.iter().filter(is_unnamed).try_for_each(|path| removals.remove_directory(path))
}

/// The directory of a snapshot that is removed. Dropping this removes the directory.
#[derive(Debug)]
pub(super) struct RemovedFiles {
    pub(super) path: PathBuf,
    pub(super) removals: Removals,
    /// Another store would remove the directory, and use its name again.
    pub(super) _lock: Arc<DirectoryLock>,
}

impl Drop for RemovedFiles {
    fn drop(&mut self) {
        if let Err(error) = self.removals.remove_directory(&self.path) {
            tracing::warn!(path = %shown(&self.path).display(), %error, "it remains until the next start");
        }
    }
}
