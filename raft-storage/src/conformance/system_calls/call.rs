//! Recorded system calls.

use std::path::{Path, PathBuf};

/// A call that changes a file or a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    /// As the system names it.
    pub name: String,
    /// What it does.
    pub operation: Operation,
}

/// What a call does. Paths are absolute; offsets and lengths are in bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Operation {
    /// Creates the file if it does not exist, and may remove its content.
    Create { path: PathBuf, is_truncated: bool },
    /// Writes at an offset, or without one at the end.
    Write { path: PathBuf, at: Option<usize>, bytes: Vec<u8> },
    /// Sets the length of a file.
    Resize { path: PathBuf, length: usize },
    /// Sets the length of a file that is shorter.
    Extend { path: PathBuf, length: usize },
    /// Syncs the content of a file, or the names in a directory.
    Sync { path: PathBuf, is_successful: bool },
    /// Moves a file or a directory.
    Rename { from: PathBuf, to: PathBuf },
    /// Gives a file a further name.
    Link { from: PathBuf, to: PathBuf },
    /// Removes a file or an empty directory.
    Remove { path: PathBuf },
    /// Creates an empty directory.
    CreateDirectory { path: PathBuf },
    /// Has an effect that the model ignores, such as a writable `mmap`. From then on the model may be wrong about
    /// this path.
    Unsupported { path: PathBuf },
}

impl Operation {
    /// The file or directory; the source, if there are two.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Create { path, .. }
            | Self::Write { path, .. }
            | Self::Resize { path, .. }
            | Self::Extend { path, .. }
            | Self::Sync { path, .. }
            | Self::Rename { from: path, .. }
            | Self::Link { from: path, .. }
            | Self::Remove { path }
            | Self::CreateDirectory { path }
            | Self::Unsupported { path } => path,
        }
    }
}
