//! A replicated key-value store with the data model of etcd.
//!
//! The store has one revision, which every command that changes something raises by one. A key
//! carries the revision that created it, the revision that changed it last, and the number of
//! changes since its creation. Reads return the newest state or any past revision that is not
//! compacted away.
//!
//! [`Command`] is what the log contains and [`Output`] what the store returns for it; [`Query`] is
//! a read and [`QueryResult`] its result. [`Limits::check`] refuses what is too large before it is
//! proposed; [`Rules`] hold every constant that decides what a command in the log does.
//!
//! Commands of version 3 are in [`messages`](super::messages). They add leases, an index of changes for
//! watches, and users.
//!
//! [`KvStateMachine`] applies commands; [`KvReader`] reads on other threads. The `layout` module
//! describes the records on disk, `snapshot::format` a captured state.

mod apply;
mod background;
mod budget;
mod cached;
mod changes;
mod cost;
mod counts;
mod cursor;
mod database;
mod directory;
mod error;
#[cfg(any(test, fuzzing))]
pub(in crate::kv) mod fuzz_target;
mod hash;
mod history;
mod holds;
mod identity;
mod layout;
mod lease_table;
mod long_range;
mod lookup;
mod machine;
mod maintenance;
mod options;
#[cfg(test)]
mod random_work;
mod range_read;
mod rank;
mod reader;
mod recent;
mod record_keys;
mod selection;
mod session;
mod session_index;
mod shared;
pub(in crate::kv) mod snapshot;
mod staged;
mod store;
mod sweep;
mod tables;
#[cfg(test)]
pub(super) mod test_store;
mod tokens;
mod txn;
mod version3;
mod versions;
mod view;
mod work;

pub use super::data::*;
pub use error::{OpenError, ReadError};
pub use machine::KvStateMachine;
pub use options::KvOptions;
pub use reader::KvReader;
pub use snapshot::{
    CapturedSummary, EtcdSnapshot, EtcdSnapshotError, ImportedState, ImportedSummary,
};

pub(in crate::kv) use error::CallError;
pub(in crate::kv) use history::{EventFilter, HeldStore, History, HistoryBytes};
pub(in crate::kv) use lease_table::LeaseTable;
pub(in crate::kv) use long_range::{LongRange, RangeTurn};
pub(in crate::kv) use range_read::RangeRest;
pub(in crate::kv) use snapshot::ExportedFile;
pub(in crate::kv) use work::{Waiting, Work};
