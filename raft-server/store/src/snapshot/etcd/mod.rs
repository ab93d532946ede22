//! Snapshot files of etcd: a database of bbolt, followed by its SHA-256.
//!
//! etcd keeps versions in the order of their revisions, and this store in the order of their keys. So both
//! directions sort, in temporary files.

mod bolt;
mod database;
mod error;
mod export;
mod import;
mod imported_state;
mod membership;
mod roster;
mod schema;
mod scratch;
mod snap;
mod sorter;
#[cfg(test)]
mod tests;
mod wal;

pub use database::{EtcdDatabase, EtcdMember};
pub use error::EtcdSnapshotError;
pub use export::ExportedFile;
pub use import::EtcdSnapshot;
pub use imported_state::{ImportedState, ImportedSummary};
pub use wal::{EtcdEntry, EtcdLog};
