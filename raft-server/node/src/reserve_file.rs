//! A file without data, whose space the log gets when other writers have filled the disk.

use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_storage::data_directory::shown;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::reserve_file";

const NAME: &str = "RESERVE";
/// Cleaning may copy a whole segment, and the batch that ends it, before it frees a file.
const BYTES_MAX: u64 = 64 << 20;

/// The default has no file.
#[derive(Debug, Default)]
pub struct ReserveFile {
    path: PathBuf,
    /// Zero if there never is a file.
    bytes: u64,
}

impl ReserveFile {
    /// For the log in this directory. It is as large as the reserve, within a limit, and is not created yet.
    #[must_use]
    pub fn new(directory: &Path, reserve_bytes: u64) -> Self {
        let file = Self { path: directory.join(NAME), bytes: reserve_bytes.min(BYTES_MAX) };
        if file.held_bytes() != file.bytes {
            file.remove();
        }
        file
    }

    /// The size that it has when it exists.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reads the length of the file: an operator may have removed it.
    #[must_use]
    pub fn held_bytes(&self) -> u64 {
        fs::metadata(&self.path).map_or(0, |metadata| metadata.len())
    }

    /// Creates the file, if the disk has the space.
    pub fn create(&mut self) {
        let Err(error) = allocate(&self.path, self.bytes) else { return };
        self.remove();
        if error.kind() != io::ErrorKind::StorageFull {
            let path = shown(&self.path);
            tracing::warn!(target: TARGET, path = %path.display(), %error, "the log runs without a reserve file");
            self.bytes = 0;
        }
    }

    /// A failure shows in [`held_bytes`](Self::held_bytes).
    pub fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};

    let file = fs::File::create(path)?;
    Ok(rustix::io::retry_on_intr(|| fallocate(&file, FallocateFlags::empty(), 0, bytes))?)
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn allocate(_: &Path, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
