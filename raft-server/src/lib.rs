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
//! | `client` | `kv::client`, the client library of the key-value server, and its protocol | QUIC and TLS |
//! | `server` (default) | `client`, the key-value server and the program `raft-server` | RocksDB |

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeDoctests;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../../docs/rust-client.md")]
struct ClientDoctests;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../../docs/coordination.md")]
struct CoordinationDoctests;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../../docs/embedding.md")]
struct EmbeddingDoctests;

#[cfg(feature = "client")]
pub mod kv;

#[cfg(feature = "server")]
pub use raft_server_daemon::loopback::{ports as loopback_ports, proxy as loopback_proxy};
pub use raft_server_node::*;
#[cfg(feature = "server")]
pub use raft_server_protocol::certificates;
#[cfg(feature = "client")]
pub use raft_server_protocol::space;
