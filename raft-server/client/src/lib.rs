//! A client of the replicated key-value store.
//!
//! A [`Client`] has the addresses of some nodes, finds the leader, follows leadership changes, and
//! shares one connection per node among all its clones and callers. It retries where that is safe:
//! always after a refusal; after a lost response only if the request was a read or belongs to a
//! session, in which the cluster applies it once. Otherwise the call returns [`Error::Unknown`].
//!
//! This crate has neither the node nor RocksDB. The types of requests and results are in [`protocol`].
//!
//! ```no_run
//! use raft_server_client::protocol::commands::Put;
//! use raft_server_client::{Client, ClientConfig};
//! use raft_transport_quic::tls::{TlsFiles, TlsIdentity};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let files =
//!     TlsFiles { ca: "ca.pem".into(), certificate: "web.pem".into(), key: "web.key".into() };
//! let config = ClientConfig::new(vec!["node1:7101".to_owned()], TlsIdentity::load(&files)?);
//! let client = Client::new(config)?;
//! client.put(Put { key: "greeting".into(), value: "hello".into(), prev_kv: false }).await?;
//! println!("{:?}", client.get("greeting".into()).await?.value);
//! # Ok(())
//! # }
//! ```
//!
//! # Retries of a command
//!
//! Each kind of retry has one owner. An owner that gives up reports to the one in the next row.
//!
//! | what failed | owner | what it repeats | applied once because of |
//! | --- | --- | --- | --- |
//! | a message between follower and leader | the follower in `raft-core` | the message, to the same leader | the number of the message |
//! | the leader, before the outcome is known | the native port of the node | the proposal, at the same node | a session of the client or of the node |
//! | the node or the connection; or the node refuses | this client | the request, at any node | the session of the client; a refused command has no effect |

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
#[cfg(feature = "typed")]
mod follower;
mod handle;
mod histories;
mod inbox;
mod keep_alive;
mod leases;
mod liveness;
#[cfg(feature = "load")]
pub mod load;
mod local_ports;
mod lock;
mod long_ranges;
pub mod loopback_ports;
mod members_watch;
mod moment;
mod node_entry;
mod nodes;
mod outputs;
mod pages;
mod progress;
mod recordings;
mod reported_members;
mod session;
mod settings;
mod snapshots;
#[cfg(feature = "typed")]
mod typed;
mod watch;
mod watch_task;

pub use config::{ClientConfig, Retry};
pub use contenders::Observer;
pub use error::{Error, Loss};
#[cfg(feature = "typed")]
pub use follower::Follower;
pub use handle::{Client, Read, Revisioned};
pub use keep_alive::KeepAlive;
pub use leases::Lease;
pub use lock::Lock;
pub use raft_server_protocol as protocol;
pub use raft_transport_quic::tls::{TlsFiles, TlsIdentity};
pub use snapshots::{SnapshotDownload, SnapshotTransport};
#[cfg(feature = "typed")]
pub use typed::TypedClient;
pub use watch::Watch;
