//! The sizes of the caches and write buffers of a database.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rocksdb::Cache;

use super::change_blocks::ChangeBlocks;
use super::recent::RecentVersions;
use crate::options::KvOptions;

/// Written bytes after which a flush to table files is requested. The log retains the commands since
/// the last one. More bytes mean fewer writes of keys that change often, and a longer recovery.
///
/// It is reached before a write buffer of the default size is full. Otherwise RocksDB flushes by itself first, and the
/// requested flush adds a small file.
const FLUSH_BYTES_MAX: usize = 56 << 20;
/// Sizes that follow the data: one of so many bytes of the store, and at least so much.
const BLOCKS: (u64, usize) = (4, 4 << 20);
const RECENT: (u64, usize) = (16, 8 << 20);
const FLUSHED: (u64, usize) = (8, 3 << 20);

/// The caches of a database, and the amount of writes that it buffers.
pub(crate) struct Memory {
    /// The limits.
    pub(super) options: KvOptions,
    pub(super) blocks: Cache,
    pub(super) recent: RecentVersions,
    pub(super) change_blocks: ChangeBlocks,
    flush_bytes: AtomicUsize,
    follows_data: AtomicBool,
}

impl Memory {
    pub(super) fn new(options: &KvOptions) -> Self {
        Self {
            options: *options,
            // Without locks, unlike the LRU cache. 0: blocks have any size.
            blocks: Cache::new_hyper_clock_cache(options.block_cache_bytes, 0),
            recent: RecentVersions::new(options.block_cache_bytes / 2),
            change_blocks: ChangeBlocks::default(),
            flush_bytes: AtomicUsize::new(FLUSH_BYTES_MAX),
            follows_data: AtomicBool::new(false),
        }
    }

    pub(crate) fn flush_bytes(&self) -> usize {
        self.flush_bytes.load(Ordering::Relaxed)
    }

    /// Whether [`Memory::fit`] has been called.
    pub(crate) fn follows_data(&self) -> bool {
        self.follows_data.load(Ordering::Relaxed)
    }

    /// Uses as much of the limits as a store of this size has use for.
    pub(crate) fn fit(&self, store_bytes: u64) {
        let KvOptions { block_cache_bytes, write_buffer_bytes } = self.options;
        let fitting = |(share, bytes_min): (u64, usize), bytes_max: usize| {
            usize::try_from(store_bytes / share).unwrap_or(usize::MAX).max(bytes_min).min(bytes_max)
        };
        // The cache has the shards of its largest size, and each must hold several blocks.
        self.blocks
            .clone()
            .set_capacity(fitting(BLOCKS, block_cache_bytes).max(block_cache_bytes / 32));
        self.recent.limit(fitting(RECENT, block_cache_bytes / 2));
        self.change_blocks.limit(block_cache_bytes / 2);
        let flush_bytes_max = FLUSH_BYTES_MAX.min(write_buffer_bytes / 4 * 3);
        self.flush_bytes.store(fitting(FLUSHED, flush_bytes_max), Ordering::Relaxed);
        self.follows_data.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffered_writes_follow_the_data_up_to_the_limit() {
        let memory =
            Memory::new(&KvOptions { write_buffer_bytes: 32 << 20, ..KvOptions::default() });
        let mebibytes = [1, 160, 8_000, 1].map(|store: u64| {
            memory.fit(store << 20);
            memory.flush_bytes() >> 20
        });
        assert_eq!(mebibytes, [3, 20, 24, 3]);
    }
}
