//! Traits that an embedder implements around a [`Node`](crate::Node), and the data they exchange.
//!
//! A node calls none of them: its host executes effects with them. All methods are synchronous. The
//! documentation of each trait states its threads, which calls may overlap, and what is durable on
//! return.
//!
//! A method has a default only if no guard of the node depends on it. A wrapper forwards every method, and a type that needs
//! none of the guards says so with [`without!`](crate::without).

mod bootstrap_fingerprint;
mod boxed_state_machine;
mod log_store;
mod membership_versions;
mod rate_limit;
mod snapshot_store;
mod snapshot_transfer;
mod state_machine;
mod transport;
mod without;

pub use bootstrap_fingerprint::BootstrapFingerprint;
pub use log_store::{
    BrokenMark, HardState, LogReader, LogReset, LogStore, Persist, Recovered, StoreError,
};
pub use membership_versions::MembershipVersions;
pub use rate_limit::RateLimit;
pub use snapshot_store::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
pub use snapshot_transfer::{
    IncomingSnapshot, OutgoingSnapshot, SnapshotOffer, SnapshotOutcome, SnapshotRefusal,
    SnapshotResponse, SnapshotTransfer,
};
pub use state_machine::{
    ApplyError, DigestSink, QueryError, STATE_CHECK_BYTES, SnapshotSource, StateCheck, StateDigest,
    StateMachine, StorageFailure,
};
pub use transport::{
    ConnectionFailure, Dialler, HOST_MESSAGE_BYTES_MAX, INTRODUCTION_BYTES_MAX, Inbox, NotSent,
    PeerAddress, PeerRefusal, Transport,
};
#[doc(hidden)]
pub use without::for_macros;
