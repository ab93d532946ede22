//! The types of RocksDB that hold the records.

/// A column family can be added to it while other threads use it.
pub(crate) type Db = rocksdb::DBWithThreadMode<rocksdb::MultiThreaded>;
pub(crate) type ColumnFamily<'a> = std::sync::Arc<rocksdb::BoundColumnFamily<'a>>;
pub(crate) type Snapshot<'a> = rocksdb::SnapshotWithThreadMode<'a, Db>;
