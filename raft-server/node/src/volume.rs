//! The space of a file system, and the reserve that fits it.

use std::fs::File;
use std::io;
use std::path::Path;

/// The reserve is at most such a part of a volume.
const RESERVE_PARTS: u64 = 8;

/// The space of one file system at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Volume {
    /// Its size.
    pub total_bytes: u64,
    /// What a process without privileges may still write.
    pub free_bytes: u64,
}

impl Volume {
    /// The reserve of a volume of 4 GiB or more. It holds what a node may write between two samples of the free space.
    pub const RESERVE_BYTES_MAX: u64 = 512 << 20;

    /// Reads the file system that holds `path`, or will hold it once it is created. May block as long as the file
    /// system does.
    ///
    /// # Errors
    /// When the file system does not respond to the request, and on other systems than Unix.
    pub fn of(path: &Path) -> io::Result<Self> {
        Self::read(path).or_else(|_| {
            let existing = path.ancestors().find(|path| path.exists());
            Self::read(existing.unwrap_or_else(|| Path::new(".")))
        })
    }

    /// The reserve that fits this volume: an eighth of its size, and at most 512 MiB.
    #[must_use]
    pub fn reserve_bytes(&self) -> u64 {
        (self.total_bytes / RESERVE_PARTS).min(Self::RESERVE_BYTES_MAX)
    }

    /// As [`of`](Self::of), without the cost of looking up a path.
    #[cfg(unix)]
    pub(crate) fn of_open(file: &File) -> io::Result<Self> {
        Ok(Self::of_status(&rustix::fs::fstatvfs(file)?))
    }

    #[cfg(unix)]
    fn read(path: &Path) -> io::Result<Self> {
        Ok(Self::of_status(&rustix::fs::statvfs(path)?))
    }

    #[cfg(unix)]
    fn of_status(status: &rustix::fs::StatVfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(status.f_frsize);
        Self { total_bytes: bytes(status.f_blocks), free_bytes: bytes(status.f_bavail) }
    }

    #[cfg(not(unix))]
    pub(crate) fn of_open(_: &File) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    #[cfg(not(unix))]
    fn read(_: &Path) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_an_eighth_of_a_small_volume() {
        let reserve = |total_bytes| Volume { total_bytes, free_bytes: 0 }.reserve_bytes() >> 20;
        assert_eq!([256 << 20, 1 << 30, 4 << 30, u64::MAX].map(reserve), [32, 128, 512, 512]);
    }

    #[test]
    fn directory_that_does_not_exist_yet_has_the_volume_of_its_parent() {
        let size = |path: &Path| Volume::of(path).unwrap().total_bytes;
        let parent = std::env::temp_dir();
        assert_eq!(size(&parent.join("not/created")), size(&parent));
        assert_eq!(size(Path::new("not/created")), size(Path::new(".")));
    }
}
