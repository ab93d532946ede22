//! Captured states: how they are made, their format, and how one replaces the database.

mod error;
mod etcd;
mod format;
#[cfg(any(test, fuzzing))]
pub(in crate::kv) mod fuzz_target;
mod history;
mod inspect;
mod reader;
mod records;
mod restore;
mod source;
mod version_key;
mod writer;

pub(super) use error::RestoreError;
pub(in crate::kv) use etcd::ExportedFile;
pub use etcd::{EtcdSnapshot, EtcdSnapshotError, ImportedState, ImportedSummary};
pub(super) use format::Header;
pub use inspect::CapturedSummary;
pub(super) use restore::{Origin, check_beginning, restore};
pub(super) use source::CapturedState;
