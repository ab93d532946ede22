//! A client of the replicated key-value store.
//!
//! A [`Client`] has the addresses of some nodes, finds the leader, follows leadership changes, and
//! shares one connection per node among all its clones and callers. It retries where that is safe:
//! always after a refusal; after a lost response only if the request was a read or belongs to a
//! session, in which the cluster applies it once. Otherwise the call returns [`Error::Unknown`].

mod addresses;
mod call;
mod call_stream;
mod config;
mod connection;
mod console;
mod contenders;
mod dial;
mod error;
mod exchange;
mod handle;
mod inbox;
mod keep_alive;
mod leases;
mod liveness;
mod local_ports;
mod lock;
mod long_ranges;
mod members_watch;
mod moment;
mod node_entry;
mod nodes;
mod outputs;
mod progress;
mod reported_members;
mod session;
mod settings;
mod snapshots;
mod watch;
mod watch_task;

pub use config::{ClientConfig, Retry};
pub use contenders::Observer;
pub use error::{Error, Loss};
pub use handle::{Client, Read, Revisioned};
pub use keep_alive::KeepAlive;
pub use leases::Lease;
pub use lock::Lock;
pub use snapshots::SnapshotDownload;
pub use watch::Watch;
