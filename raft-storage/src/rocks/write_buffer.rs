//! Fits the write buffer to the free space of the disk.
//!
//! RocksDB allocates a write-ahead log of the buffer's size in advance, and needs as much again to empty the buffer. Neither
//! shows in the free space as entries are written, so a buffer that is large for its disk fills it without a warning.

use std::path::Path;

use raft_core::ports::StoreError;
use rocksdb::{ReadOptions, ReadTier};

use super::write::BUFFER_BYTES;
use super::{RocksOptions, Shared};

/// The buffer takes at most this fraction of the free space.
const FREE_PARTS: u64 = 16;
const FITTED_BYTES_MIN: u64 = 256 << 10;
/// RocksDB raises a smaller buffer to this size when it opens.
const BUFFER_BYTES_MIN: usize = 64 << 10;
/// What RocksDB writes besides the buffer when its size changes.
const CHANGE_BYTES: u64 = 1 << 20;
/// Bounds the work of adding up the records in memory, which may follow each write.
const COUNTED_RECORDS_MAX: usize = 4096;

/// The size of the buffer for a log in this directory.
pub(super) fn fitting_bytes(directory: &Path, options: &RocksOptions) -> usize {
    fitting(free_bytes(directory), options.write_buffer_bytes)
}

/// The size of the buffer for small records, beside a buffer of this size for the log.
pub(super) fn small_records_bytes(buffer_bytes: usize) -> usize {
    (buffer_bytes / 8).min(4 << 20)
}

impl Shared {
    /// Changes the size of the buffer, which is `current_bytes`, if the free space asks for that. A buffer that shrinks is
    /// emptied, which frees its write-ahead log.
    pub(super) fn fit_write_buffer(
        &self,
        current_bytes: &mut usize,
        options: &RocksOptions,
    ) -> Result<(), StoreError> {
        self.fit_to(free_bytes(&self.directory), current_bytes, options)
    }

    fn fit_to(
        &self,
        free_bytes: u64,
        current_bytes: &mut usize,
        options: &RocksOptions,
    ) -> Result<(), StoreError> {
        let bytes = fitting(free_bytes, options.write_buffer_bytes);
        // A table file that does not fit would stop a log that still has room in its write-ahead log.
        if bytes == *current_bytes || !self.table_file_fits(free_bytes) {
            return Ok(());
        }
        self.resize(bytes).map_err(|error| self.failed("changing the write buffer", error))?;
        if std::mem::replace(current_bytes, bytes) > bytes {
            self.begin_table_file()?;
        }
        Ok(())
    }

    /// Whether the buffer can be emptied. Its size includes compacted entries, which are not written.
    fn table_file_fits(&self, free_bytes: u64) -> bool {
        let Some(room_bytes) = free_bytes.checked_sub(CHANGE_BYTES) else { return false };
        if self.property(BUFFER_BYTES) <= room_bytes {
            return true;
        }
        let mut in_memory = ReadOptions::default();
        in_memory.set_read_tier(ReadTier::Memtable);
        let mut records = self.db.raw_iterator_cf_opt(self.log_family(), in_memory);
        records.seek_to_first();
        let mut bytes = 0_u64;
        for _ in 0..COUNTED_RECORDS_MAX {
            let Some((key, value)) = records.item() else {
                return records.status().is_ok() && bytes <= room_bytes;
            };
            bytes += (key.len() + value.len()) as u64;
            records.next();
        }
        false
    }

    /// Changes every option that an opening derives from the size of the buffer.
    fn resize(&self, bytes: usize) -> Result<(), rocksdb::Error> {
        // As RocksDB chooses it. A buffer that is smaller than a block would be full at once.
        let block = |bytes: usize| (bytes / 8).clamp(4 << 10, 1 << 20).to_string();
        let small_bytes = small_records_bytes(bytes).max(BUFFER_BYTES_MIN);
        self.db.set_options(&[
            ("write_buffer_size", small_bytes.to_string().as_str()),
            ("arena_block_size", block(small_bytes).as_str()),
        ])?;
        self.db.set_options_cf(
            self.log_family(),
            &[
                ("write_buffer_size", bytes.to_string().as_str()),
                ("arena_block_size", block(bytes).as_str()),
                ("target_file_size_base", bytes.to_string().as_str()),
                ("max_bytes_for_level_base", (4 * bytes as u64).to_string().as_str()),
            ],
        )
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
    use raft_core::ports::LogStore;
    use raft_core::{
        ClusterId, Entry, HardState, LogId, LogIndex, NodeId, Persist, PersistId, Term,
    };

    use super::*;
    use crate::{RocksLogStore, new_identity};

    fn open(directory: &Path) -> RocksLogStore {
        let identity = new_identity(ClusterId(1), NodeId(1));
        let mut store = RocksLogStore::open(directory, identity, RocksOptions::default()).unwrap();
        store.recover().unwrap();
        store
    }

    #[test]
    fn buffer_that_exceeds_the_free_space_is_emptied_once_its_entries_are_compacted() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open(directory.path());
        let id = |index| LogId::new(Term(1), LogIndex(index));
        for index in 1..=40 {
            let change = Persist {
                id: PersistId(index),
                hard_state: Some(HardState { term: Term(1), ..HardState::default() }),
                reset: None,
                truncate_from: None,
                entries: vec![Entry::command(id(index), vec![7; 100 << 10].into())].into(),
                broken: None,
            };
            store.persist(&[change]).unwrap();
        }
        let mut bytes = store.buffer_bytes;
        store.shared.fit_to(3 << 20, &mut bytes, &store.options).unwrap();
        assert_eq!(bytes, store.buffer_bytes);
        store.compact(id(40)).unwrap();
        store.shared.fit_to(3 << 20, &mut bytes, &store.options).unwrap();
        assert_eq!(bytes, 256 << 10);
        store.shared.db.flush_cf(store.shared.log_family()).unwrap();
        assert!(store.shared.property("rocksdb.live-sst-files-size") < 1 << 20);
    }

    /// RocksDB writes the options of every family to a file.
    #[test]
    fn both_buffers_and_the_levels_follow_the_free_space() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path());
        let mut bytes = store.buffer_bytes;
        for (free_bytes, log, small) in
            [(16 << 20, 1 << 20, 128 << 10), (u64::MAX, 128 << 20, 4 << 20)]
        {
            store.shared.fit_to(free_bytes, &mut bytes, &store.options).unwrap();
            let files = store.shared.db.path().read_dir().unwrap().map(|it| it.unwrap().path());
            let newest = files.filter(|it| it.to_string_lossy().contains("OPTIONS-")).max();
            let text = std::fs::read_to_string(newest.unwrap()).unwrap();
            let has = |name: &str, bytes: u64| text.contains(&format!(" {name}={bytes}\n"));
            assert!(has("write_buffer_size", log) && has("write_buffer_size", small), "{text}");
            assert!(has("max_bytes_for_level_base", 4 * log), "{text}");
        }
    }

    #[test]
    fn buffer_takes_at_most_a_sixteenth_of_the_free_space_and_never_exceeds_the_option() {
        let kibibytes = |free_bytes| fitting(free_bytes, 128 << 20) >> 10;
        let free = [0, 48 << 20, 2 << 30, u64::MAX];
        assert_eq!(free.map(kibibytes), [256, 2 << 10, 128 << 10, 128 << 10]);
        assert_eq!(fitting(0, 4 << 10), 4 << 10);
    }
}
