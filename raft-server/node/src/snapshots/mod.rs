//! The host's part in snapshots (Raft §7): captures, transfers, receptions and restores.
//!
//! The core decides when a snapshot is needed and never sees its data. The data is kept in a
//! [`SnapshotStore`] that the embedder provides.
//!
//! - *Taking.* The applier captures the state machine between two batches ([`capture`](crate::capture)); a thread of
//!   its own reads the captured state into the store ([`writer`]).
//! - *Sending.* The transport reads the data from the store ([`send`]).
//! - *Receiving.* The transport writes the data into the store ([`receive`]). The state machine checks its
//!   beginning ([`acceptance`]). Once the snapshot is published, its message goes to the core, which resets the log and then requests the restore.
//! - *Restoring.* The applier replaces the state of the state machine ([`restore`]), in order with
//!   the entries that it applies; after an interruption the start does it again ([`recovery`]).
//!
//! `driver::snapshots` is the driver's side: it passes on what the core requests, as [`life`] decides.

mod acceptance;
mod deliveries;
pub(crate) mod first_state;
pub(crate) mod gate;
mod host;
pub(crate) mod life;
mod options;
pub(crate) mod permits;
mod promises;
mod receive;
mod reception;
pub(crate) mod recovery;
mod replacement;
mod restore;
mod send;
mod spare_space;
pub(crate) mod undurable;
pub(crate) mod writer;

pub(crate) use host::Snapshots;
pub use options::SnapshotOptions;
