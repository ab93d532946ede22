//! Finds out whether a path still leads to the directory that was opened at it.

use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// A directory is no longer at the path at which it was opened. A restart would not find what is written to it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the directory {} has changed while it was in use: {change}; make sure that this path leads to the node's data, and \
     start the node again",
    path.display()
)]
#[non_exhaustive]
pub struct DirectoryChanged {
    /// The path, as the user has given it.
    pub path: PathBuf,
    /// What has happened there.
    pub change: DirectoryChange,
}

/// What has happened to an open directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DirectoryChange {
    /// It was deleted.
    Deleted,
    /// Its path leads to another directory: a volume covers it, or it was exchanged.
    Replaced,
    /// Its path leads nowhere: it was moved, or a directory above it was covered.
    Unreachable,
}

impl fmt::Display for DirectoryChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deleted => "it was deleted",
            Self::Replaced => "it was replaced by another one, or covered by a mount",
            Self::Unreachable => "it was moved, or a mount or a permission hides it",
        })
    }
}

/// Compares an open directory with what is at its path now. An error that may pass, such as a lack of memory, is no change.
pub(super) fn of(handle: &File, path: &Path) -> Option<DirectoryChange> {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied, StaleNetworkFileHandle};

    let open = match handle.metadata() {
        Ok(open) => open,
        Err(error) => {
            let is_gone = matches!(error.kind(), NotFound | StaleNetworkFileHandle);
            return is_gone.then_some(DirectoryChange::Deleted);
        }
    };
    let change = match fs::metadata(path).map_err(|error| error.kind()) {
        Ok(found) if is_same(&open, &found) => return None,
        Ok(_) => DirectoryChange::Replaced,
        Err(NotFound | NotADirectory | PermissionDenied | StaleNetworkFileHandle) => {
            DirectoryChange::Unreachable
        }
        Err(_) => return None,
    };
    let is_deleted = handle.metadata().is_ok_and(|it| has_no_name(&it));
    Some(if is_deleted { DirectoryChange::Deleted } else { change })
}

/// The number of an inode is not given out again while a handle has it open.
#[cfg(unix)]
pub(super) fn is_same(one: &Metadata, other: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt;
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

#[cfg(unix)]
fn has_no_name(directory: &Metadata) -> bool {
    std::os::unix::fs::MetadataExt::nlink(directory) == 0
}

#[cfg(not(unix))]
pub(super) fn is_same(_: &Metadata, _: &Metadata) -> bool {
    true
}

#[cfg(not(unix))]
fn has_no_name(_: &Metadata) -> bool {
    false
}
