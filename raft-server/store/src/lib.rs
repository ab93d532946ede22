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
//! Commands of version 3 are in [`etcd_types`]. They add leases, an index of changes for
//! watches, and users.
//!
//! [`KvStateMachine`] applies commands; [`KvReader`] reads on other threads. `format::layout`
//! describes the records on disk, `snapshot::format` a captured state.
//!
//! ```
//! use raft_core::ports::StateMachine;
//! use raft_core::{ClusterId, LogId, LogIndex, NodeId, Term};
//! use raft_server_protocol::commands::{Command, Op, Put, Revision};
//! use raft_server_store::{KvOptions, KvStateMachine};
//!
//! let directory = tempfile::tempdir()?;
//! let identity = raft_storage::new_identity(ClusterId(1), NodeId(1));
//! let mut store = KvStateMachine::open(directory.path(), identity, &KvOptions::default())?;
//!
//! // A node does this with each committed entry.
//! let put = Op::Put(Put { key: "greeting".into(), value: "hello".into(), prev_kv: false });
//! let entry = LogId::new(Term(1), LogIndex(1));
//! store.apply(entry, &Command::without_session(put).encode())?;
//! store.flush(entry)?;
//! assert_eq!(store.reader().revision(), Revision(1));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`Command`]: raft_server_protocol::commands::Command
//! [`Output`]: raft_server_protocol::commands::Output
//! [`Query`]: raft_server_protocol::commands::Query
//! [`QueryResult`]: raft_server_protocol::commands::QueryResult
//! [`Limits::check`]: raft_server_protocol::commands::Limits::check
//! [`Rules`]: raft_server_protocol::commands::Rules

pub mod access;
mod apply;
mod error;
mod etcd_tail;
pub mod etcd_types;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
#[cfg(test)]
mod large_values;
mod machine;
mod maintenance;
mod options;
#[cfg(test)]
mod random_space;
#[cfg(test)]
mod random_work;
mod read;
mod snapshot;
mod storage;
#[cfg(test)]
mod sweep_cost;
mod tables;
#[cfg(test)]
mod test_store;

pub use error::{CallError, OpenError, ReadError};
pub use format::floor::RevisionFloor;
pub use format::memory_bounds::MemoryBounds;
pub use format::version4::{COMMAND_RULES, Version4};
pub use format::version5::Version5;
pub use format::version6::Version6;
pub use machine::KvStateMachine;
pub use maintenance::digests::{DAMAGED_DIGEST, digest_time};
pub use options::KvOptions;
pub use read::cost::has_ranges;
pub use read::etcd_cost::CommandReads;
pub use read::figures::StoreFigures;
pub use read::history::{EventFilter, HeldStore, History, HistoryBytes};
pub use read::long_range::{ListedRevision, LongRange, RangeTurn};
pub use read::range_read::{RangeRead, RangeRest};
pub use read::reader::KvReader;
pub use read::work::{Waiting, Work};
pub use snapshot::{
    CapturedSummary, EtcdDatabase, EtcdEntry, EtcdLog, EtcdMember, EtcdSnapshot, EtcdSnapshotError,
    ExportedFile, ImportedState, ImportedSummary,
};
pub use storage::OperationCounts;
pub use tables::lease_table::LeaseTable;
pub use tables::table_set::Tables;
pub use tables::tokens::Tokens;
