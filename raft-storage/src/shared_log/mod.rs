//! The logs of many groups in one [`LogStore`](raft_core::ports::LogStore), with one sync for all of them.
//!
//! Each entry of that store is a *record* with one change of one group. `docs/internals/disk-format.md` describes them.
//! Memory holds the terms, memberships and hard state of each group, and which record has each of its entries.
//!
//! # Cleaning
//! The store can only remove its oldest records. [`SharedLog::clean`] copies what the groups still need of them
//! to the end, and compacts the store once the copies are durable. So an idle group keeps no old files.
//!
//! # Example
//!
//! ```
//! use raft_core::{GroupId, Incarnation, Membership, NodeId, Persist};
//! use raft_storage::MemLogStore;
//! use raft_storage::shared_log::{SharedLog, SharedLogOptions};
//!
//! let mut log = SharedLog::open(Box::new(MemLogStore::new()), SharedLogOptions::default())?;
//! for group in [GroupId(1), GroupId(2)] {
//!     log.create(group, Incarnation(1))?;
//!     log.persist(group, &Persist::bootstrap(Membership::of_voters([NodeId(1)])))?;
//! }
//! while log.has_staged() {
//!     log.sync()?;
//!     log.clean()?;
//! }
//! assert_eq!(log.groups().count(), 2);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod batch;
mod clean;
mod contents;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod group;
mod log;
mod options;
mod places;
mod read;
mod record;
mod recover;

pub use log::{SharedLog, SharedLogUsage};
pub use options::SharedLogOptions;
pub use record::change_in;
#[cfg(unix)]
pub(crate) use {batch::TERM, record::entries_in, record::push_substitute};

pub use crate::host_group::HOST_GROUP;
