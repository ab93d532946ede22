//! Captured states: how they are made, their format, and how one replaces the database.

mod error;
mod etcd;
mod files;
mod format;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod history;
mod inspect;
mod reader;
mod records;
mod restore;
mod source;
mod version_key;
mod writer;

pub(crate) use error::RestoreError;
pub use etcd::{
    EtcdDatabase, EtcdEntry, EtcdLog, EtcdMember, EtcdSnapshot, EtcdSnapshotError, ExportedFile,
    ImportedState, ImportedSummary,
};
pub(crate) use files::{CheckpointFiles, files_format};
pub(crate) use format::Header;
pub use inspect::CapturedSummary;
pub(crate) use restore::{Origin, check_beginning, restore};
pub(crate) use source::CapturedState;
