//! A Raft node around an embedder's state machine, and a replicated key-value server.
//!
//! [`Node::builder`] makes a node of a state machine, a log store and a transport, on a Tokio
//! runtime. A [`NodeHandle`] proposes commands to the node, reads from it and shuts it down. The
//! ports are the traits of [`raft_core::ports`]; the crates `raft-storage`, `raft-transport-quic`
//! and `raft-transport-mem` implement log stores and transports.
//!
//! | feature | adds | compiles |
//! | --- | --- | --- |
//! | none | the node | Rust only |
//! | `certificates` | `certificates`, an authority for tests and small clusters | QUIC and TLS |
//! | `client` | `kv::client`, the client library of the key-value server, and its protocol | QUIC and TLS |
//! | `metrics` | `metrics`, the status of a node as text for Prometheus | Rust only |
//! | `service` | `service`: a typed state machine with a client port, a dashboard and a command line | QUIC, TLS and HTTP |
//! | `server` (default) | all of these, the key-value server and the program `raft-server` | RocksDB |
//!
//! This crate re-exports smaller ones: `raft-server-node`, `raft-server-client` and others. Its README lists them, and has
//! a cluster of three nodes with their logs on disk. The smallest cluster:
//!
//! ```
//! use raft_core::{ClusterId, Membership, NodeId};
//! use raft_server::typed::{InMemory, TypedHandle, TypedMachine};
//! use raft_server::{BoxError, NewCluster, Node};
//! use raft_storage::{MemLogStore, new_identity};
//! use raft_transport_mem::Hub;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl TypedMachine for Sum {
//!     type Command = u64;
//!     type Output = u64;
//!     type Query = ();
//!     type Answer = u64;
//!
//!     fn execute(&mut self, number: u64) -> u64 {
//!         self.0 = self.0.saturating_add(number);
//!         self.0
//!     }
//!
//!     fn answer(&self, (): ()) -> u64 {
//!         self.0
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! // A new cluster of one node, with its log in memory. A node with a log on disk creates its cluster only once.
//! let identity = new_identity(ClusterId(1), NodeId(1));
//! let node = Node::builder()
//!     .identity(identity, Node::settings())
//!     .create_cluster(NewCluster::empty(Membership::of_voters([NodeId(1)])))
//!     .state_machine(InMemory(Sum(0)))
//!     .store(MemLogStore::new())
//!     .connect(move |inbox| Ok(Hub::new().join(identity, inbox)));
//! let sum = TypedHandle::<Sum>::new(node.start().await?);
//! assert_eq!(sum.propose(&2).await?, 2);
//! assert_eq!(sum.read(&()).await?, 2);
//! # Ok(())
//! # }
//! ```

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeDoctests;

#[cfg(all(doctest, feature = "quic"))]
#[doc = include_str!("../../docs/embedding/groups.md")]
struct GroupsDoctests;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../../docs/reference/rust-client.md")]
struct ClientDoctests;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../../docs/reference/coordination.md")]
struct CoordinationDoctests;

#[cfg(all(doctest, feature = "client", feature = "metrics"))]
#[doc = include_str!("../../docs/embedding/node.md")]
struct EmbeddingDoctests;

#[cfg(all(doctest, feature = "service"))]
#[doc = include_str!("../../docs/embedding/service.md")]
struct ServiceDoctests;

#[cfg(all(doctest, feature = "service"))]
#[doc = include_str!("../../docs/embedding/time-and-waiting.md")]
struct TimeDoctests;

#[cfg(all(doctest, feature = "service"))]
#[doc = include_str!("../../docs/embedding/operating-hosts.md")]
struct HostDoctests;

#[cfg(feature = "client")]
pub mod kv;
#[cfg(feature = "client")]
pub mod service;

#[cfg(feature = "server")]
pub use raft_server_daemon::loopback::{ports as loopback_ports, proxy as loopback_proxy};
#[doc(inline)]
pub use raft_server_groups as groups;
pub use raft_server_node::*;
#[cfg(feature = "certificates")]
pub use raft_server_protocol::certificates;
#[cfg(feature = "client")]
pub use raft_server_protocol::space;
