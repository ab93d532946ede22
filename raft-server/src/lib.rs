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

#[cfg(any(feature = "server", all(test, feature = "client")))]
pub mod certificates;
mod encoding;
#[cfg(feature = "client")]
pub mod kv;
#[cfg(feature = "server")]
pub mod loopback_ports;
#[cfg(feature = "server")]
pub mod loopback_proxy;
mod node;
#[cfg(feature = "client")]
pub mod space;
pub mod typed;

pub use node::{
    AppliedCommand, BoxError, CapturedState, ChangeMembershipError, Consistency, DURATION_BUCKETS,
    DurationHistogram, EntryTimes, EventStream, Exclusion, Freshness, HostFinding, HostInsight,
    LONG_DURATION_BUCKETS, Leadership, LongDurations, MembershipInForce, Node, NodeBuilder,
    NodeCounters, NodeExplanation, NodeHandle, NodeStatus, NodeTask, NodeThread, ProposeError,
    QueueDepths, QueueLimits, ReadError, ReadOutput, RefusedBy, RestoreError, SimulatedHost,
    SnapshotOptions, SnapshotRequestError, StartError, StopReason, StreamedEvent, TooLittleSpace,
    TransferDirection, TransferError, TransferProgress, WaitError,
};
