//! Fits the write buffer to the free space of the disk.
//!
//! RocksDB allocates a write-ahead log of the buffer's size in advance, and needs as much again to empty the buffer. Neither
//! shows in the free space as entries are written, so a buffer that is large for its disk fills it without a warning.

use std::path::Path;

use raft_core::ports::StoreError;

use super::write::BUFFER_BYTES;
use super::{RocksOptions, Shared};

/// The buffer takes at most this fraction of the free space.
const FREE_PARTS: u64 = 16;
const FITTED_BYTES_MIN: u64 = 256 << 10;
/// What RocksDB writes besides the buffer when its size changes.
const CHANGE_BYTES: u64 = 1 << 20;

/// The size of the buffer for a log in this directory.
pub(super) fn fitting_bytes(directory: &Path, options: &RocksOptions) -> usize {
    fitting(free_bytes(directory), options.write_buffer_bytes)
}

impl Shared {
    /// Changes the size of the buffer, which is `current_bytes`, if the free space asks for that. A buffer that shrinks is
    /// emptied, which frees its write-ahead log.
    pub(super) fn fit_write_buffer(
        &self,
        current_bytes: &mut usize,
        options: &RocksOptions,
    ) -> Result<(), StoreError> {
        let free_bytes = free_bytes(&self.directory);
        let bytes = fitting(free_bytes, options.write_buffer_bytes);
        // A table file that does not fit would stop a log that still has room in its write-ahead log.
        if bytes == *current_bytes || free_bytes < self.property(BUFFER_BYTES) + CHANGE_BYTES {
            return Ok(());
        }
        self.db
            .set_options_cf(self.log_family(), &[("write_buffer_size", bytes.to_string().as_str())])
            .map_err(|error| self.failed("changing the write buffer", error))?;
        if std::mem::replace(current_bytes, bytes) > bytes {
            self.begin_table_file()?;
        }
        Ok(())
    }
}

/// Powers of two keep changes rare.
fn fitting(free_bytes: u64, chosen_bytes: usize) -> usize {
    let bytes = 1_u64 << (free_bytes / FREE_PARTS).max(FITTED_BYTES_MIN).ilog2();
    usize::try_from(bytes).map_or(chosen_bytes, |bytes| bytes.min(chosen_bytes))
}

/// Space that cannot be read counts as sufficient.
#[cfg(unix)]
fn free_bytes(directory: &Path) -> u64 {
    rustix::fs::statvfs(directory).map_or(u64::MAX, |it| it.f_bavail.saturating_mul(it.f_frsize))
}

#[cfg(not(unix))]
fn free_bytes(_: &Path) -> u64 {
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_takes_at_most_a_sixteenth_of_the_free_space_and_never_exceeds_the_option() {
        let kibibytes = |free_bytes| fitting(free_bytes, 128 << 20) >> 10;
        let free = [0, 48 << 20, 2 << 30, u64::MAX];
        assert_eq!(free.map(kibibytes), [256, 2 << 10, 128 << 10, 128 << 10]);
        assert_eq!(fitting(0, 4 << 10), 4 << 10);
    }
}
