//! The options of RocksDB.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, CompactionDecision,
    DBCompressionType, Options,
};

use super::memory::Memory;
use super::values::OmittedValues;
use crate::format::layout::{SESSIONS, VERSIONS};
use crate::format::value::APART_BYTES_MIN;
use crate::options::KvOptions;

const MIB: usize = 1 << 20;
/// Limits table files that are written in the background. Without it they take whole cores for a
/// moment, on every node at the same time, and requests wait. Flushes and compactions share it, so it also
/// limits the writes of large values.
const BACKGROUND_BYTES_A_SECOND: i64 = 192 << 20;
const REFILL_MICROS: i64 = 10_000;
/// Compactions go before flushes once in so many times; RocksDB's default.
const FAIRNESS: i32 = 10;
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// Part of a memtable's size that its bloom filter takes: 28 bits for each command between two flushes. Each put uses
/// it twice, and a larger one is not in the caches of the processor.
const MEMTABLE_BLOOM_RATIO: f64 = 1.0 / 128.0;
/// A longer block is written to its file without a copy.
const FILE_BUFFER_BYTES: u64 = 256 << 10;

/// A batch has its keys in their order, so the search for the place of one in the write buffer begins at the one
/// before it. RocksDB does that among keys with the same prefix: the empty one here.
const INSERTION_NEAR_THE_LAST_KEY: &str =
    "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.0";

/// The same for each kind of record of the default family, which the first bytes of a key tell, and for each session.
const INSERTION_NEAR_THE_LAST_OF_ITS_KIND: &str =
    "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.8";

/// Table files that a flush has written and that are compacted together, unless fewer of them have 256 MiB. More of
/// them are read for a key that is in none, but each version is written less often.
const NEW_FILES: i32 = 8;

/// By default RocksDB rewrites each file of the last level once the compact revision has passed all its versions,
/// whether or not one is superseded. The sweep chooses the files instead.
const NO_REWRITE_BY_AGE: &str = "bottommost_file_compaction_delay=4294967295";

/// The store decides whether a close flushes: not after a failure, and not for a database that is about to be removed.
const NO_FLUSH_AT_CLOSE: &str = "avoid_flush_during_shutdown=true";

/// A new file of values is moved to the last level, and stays as it is until a sweep selects it. New files neither slow
/// writes down nor are merged while they wait for that move: a lookup reads only the one that has its number.
const NO_MERGING: &str = "num_levels=2;level0_file_num_compaction_trigger=1;level0_slowdown_writes_trigger=100000;\
    level0_stop_writes_trigger=100000;max_bytes_for_level_multiplier=1000000000;\
    level_compaction_dynamic_level_bytes=false;ttl=0;periodic_compaction_seconds=0";
/// Write buffers grow by this much. Each family has two, and the default is 1 MiB.
const BUFFER_STEP_BYTES: usize = 256 << 10;

pub(super) fn database_options(limits: &KvOptions) -> Options {
    // Each part of a table file waits for the one before: on a slow disk they would queue in front of the log.
    let mut options = Options::default()
        .get_options_from_string(format!("strict_bytes_per_sync=true;{NO_FLUSH_AT_CLOSE}"))
        .expect("RocksDB has these options");
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Without a write-ahead log this keeps the column families consistent after a crash.
    options.set_atomic_flush(true);
    options.set_db_write_buffer_size(limits.write_buffer_bytes.saturating_mul(2).max(8 * MIB));
    // With the default of 1 GiB, a start could read the list of table files for half a minute.
    options.set_max_manifest_file_size(4 * MIB);
    options.set_bytes_per_sync(MIB as u64);
    options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    // For each file that a compaction reads; the default is 2 MiB.
    options.set_compaction_readahead_size(MIB / 4);
    // A scan looks up each large value by itself, mostly near the last one. By default the kernel may not read ahead.
    options.set_advise_random_on_open(false);
    options.set_max_background_jobs(2);
    options.set_ratelimiter(BACKGROUND_BYTES_A_SECOND, REFILL_MICROS, FAIRNESS);
    options.set_max_open_files(1024);
    // With that limit an opening reads at most 16 files. By default it starts as many threads for each family.
    options.set_max_file_opening_threads(1);
    // Each opening begins a new list of the table files, for which the default reserves 4 MiB.
    options.set_manifest_preallocation_size(MIB / 8);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 * MIB);
    options.set_stats_dump_period_sec(0);
    options
}

pub(super) fn column_families(memory: &Memory) -> Vec<ColumnFamilyDescriptor> {
    let (options, cache) = (&memory.options, &memory.blocks);
    let versions = {
        let mut table = table_options(cache);
        table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
        let mut family = versions_options()
            .get_options_from_string(format!("{INSERTION_NEAR_THE_LAST_KEY};{NO_REWRITE_BY_AGE}"))
            .expect("RocksDB has these options");
        family.set_block_based_table_factory(&table);
        set_write_buffer(&mut family, options.write_buffer_bytes);
        family.set_compression_type(DBCompressionType::None);
        family.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
        family.set_memtable_whole_key_filtering(true);
        family.set_level_zero_file_num_compaction_trigger(NEW_FILES);
        family
    };
    let small = options.write_buffer_bytes.min(8 * MIB);
    let sessions = family_options(&table_options(cache), small);
    // A command of a session writes more into this one: its buffer is not to be full first.
    let default = family_options(&table_options(cache), 2 * small);
    vec![
        ColumnFamilyDescriptor::new("default", default),
        ColumnFamilyDescriptor::new(VERSIONS, versions),
        ColumnFamilyDescriptor::new(SESSIONS, sessions),
    ]
}

/// The options of the family of [values](crate::format::value).
pub(super) fn values_options(memory: &Memory, omitted: &OmittedValues) -> Options {
    let mut table = table_options(&memory.blocks);
    // Each value is a block, so a lookup reads no other.
    table.set_block_size(APART_BYTES_MIN);
    let mut family = Options::default()
        .get_options_from_string(format!("{NO_MERGING};{NO_REWRITE_BY_AGE}"))
        .expect("RocksDB has these options");
    family.set_block_based_table_factory(&table);
    set_write_buffer(&mut family, memory.options.write_buffer_bytes);
    family.set_compression_type(DBCompressionType::None);
    let omitted = omitted.clone();
    family.set_compaction_filter("released-values", move |_, key: &[u8], _: &[u8]| {
        if omitted.has(key) { CompactionDecision::Remove } else { CompactionDecision::Keep }
    });
    family
}

/// Options whose keys have timestamps of 64 bits.
///
/// Blob files must stay off. A compaction clears old timestamps, and RocksDB then finds that the key of such a version
/// differs from the one in its blob file.
pub(crate) fn versions_options() -> Options {
    Options::default()
        .get_options_from_string("comparator=leveldb.BytewiseComparator.u64ts")
        .expect("RocksDB has this comparator")
}

/// Indexes and filters are divided into blocks, and the block cache holds those that are used: otherwise each
/// open table file has its own in memory, which grows with the number of keys.
fn table_options(cache: &Cache) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_format_version(5);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_pin_top_level_index_and_filter(true);
    table
}

fn set_write_buffer(family: &mut Options, bytes: usize) {
    family.set_write_buffer_size(bytes);
    family.set_arena_block_size(BUFFER_STEP_BYTES.min(bytes / 8));
}

fn family_options(table: &BlockBasedOptions, write_buffer_bytes: usize) -> Options {
    let mut options = Options::default()
        .get_options_from_string(INSERTION_NEAR_THE_LAST_OF_ITS_KIND)
        .expect("RocksDB has this option");
    options.set_block_based_table_factory(table);
    set_write_buffer(&mut options, write_buffer_bytes);
    options.set_compression_type(DBCompressionType::None);
    options
}
