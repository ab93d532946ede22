//! The RocksDB database, its directories, and what stands between it and a read: staged changes, caches, cursors.

pub(crate) mod change_blocks;
pub(crate) mod cursor;
pub(crate) mod database;
pub(crate) mod directory;
pub(crate) mod holds;
pub(crate) mod identity;
pub(crate) mod lookup;
mod open_files;
pub(crate) mod operation_counts;
pub(crate) mod recent;
pub(crate) mod session_index;
pub(crate) mod shared;
pub(crate) mod staged;
pub(crate) mod sweep_order;
pub(crate) mod sweep_state;
pub(crate) mod tally;
pub(crate) mod tuning;
pub(crate) mod versions;
