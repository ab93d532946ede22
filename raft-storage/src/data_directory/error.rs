//! Why a data directory cannot be used.

use std::io;
use std::path::{Path, PathBuf};

use super::names::shown;

/// Why the files of a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// An operation on a file failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Another process, or another store of this process, holds the lock.
    #[error("{} is locked by another process or store", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// The process that holds the lock, if its id could be read.
        pid: Option<u32>,
    },
    /// A later release wrote the directory.
    #[error("{} has format {found}, but this release supports formats up to {supported}", path.display())]
    NewerFormat {
        /// The identity file.
        path: PathBuf,
        /// The format of the directory.
        found: u32,
        /// The newest supported format.
        supported: u32,
    },
    /// An earlier release wrote the directory, in a format that this one does not read.
    #[error(
        "{} has format {found} of an earlier release, and this release reads formats from {supported} \
         only",
        path.display()
    )]
    OlderFormat {
        /// The identity file.
        path: PathBuf,
        /// The format of the directory.
        found: u32,
        /// The oldest supported format.
        supported: u32,
    },
    /// The identity file is not what was written.
    #[error("{} is damaged: {detail}", path.display())]
    Damaged {
        /// The identity file.
        path: PathBuf,
        /// What is inconsistent.
        detail: String,
    },
}

/// Adds the operation and the file to an error of the operating system.
pub(crate) fn io_error(
    action: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> DirectoryError {
    let path = path.to_owned();
    move |source| DirectoryError::Io { action, path: shown(&path), source }
}
