//! Replicate your state machine with Raft, and run it in production.
//!
//! You write a [`TypedMachine`](typed::TypedMachine). A [`Service`](service::Service) adds the log, mutual TLS, exactly-once commands,
//! rolling upgrades, backups, metrics and a dashboard. This is a whole program, with the commands `dev`, `serve`, `status`
//! and `members` beside its own:
//!
//! ```no_run
//! # #[cfg(feature = "service")] mod program {
//! use raft_server::service::{self, Service};
//! use raft_server::typed::{InMemory, TypedMachine};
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
//! #[derive(clap::Subcommand)]
//! enum Verb {
//!     /// Add a number, and print the sum
//!     Add { number: u64 },
//!     /// Print the sum
//!     Show,
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     let service = Service::new(|_directory| Ok(InMemory(Sum(0))));
//!     service::run("sum", service, async |verb, sum| {
//!         match verb {
//!             Verb::Add { number } => println!("{}", sum.propose(&number).await?),
//!             Verb::Show => println!("{}", sum.read(&()).await?),
//!         }
//!         Ok(())
//!     })
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! `sum dev` runs a cluster on this machine, and `sum add 2` sends it a command. The crate `raft-testkit` runs the same
//! state machine through crashes and partitions.
//!
//! # Three levels
//!
//! | level | choose it if | begin with |
//! | --- | --- | --- |
//! | a service | you want a replicated program; this is the usual choice | [`service::Service`] and [`service::run`] |
//! | a node | your program has a client protocol and operations of its own | [`Node::over_quic_with`], or [`groups`] for many Raft groups in one process |
//! | the core | you have your own event loop, or no `std` | the crate `raft-core` |
//!
//! The module [`kv`] has the key-value server and its client.
//!
//! # Features
//!
//! The default includes the key-value server, which compiles RocksDB. A service needs only
//! `default-features = false, features = ["service"]`.
//!
//! | feature | adds | compiles |
//! | --- | --- | --- |
//! | none | [`Node`], [`typed`] and [`groups`] | Rust only |
//! | `quic` | [`Node::over_quic_with`]: a log and snapshots in files, over QUIC | QUIC and TLS |
//! | `metrics` | [`metrics`]: the status of a node as text for Prometheus | Rust only |
//! | `certificates` | [`certificates`]: an authority for tests and small clusters | QUIC and TLS |
//! | `client` | the clients of a service and of the key-value server | QUIC and TLS |
//! | `service` | all of the above, and [`service::Service`] | QUIC, TLS and HTTP |
//! | `server` (default) | all of the above, the key-value server and the program `raft-server` | RocksDB |

#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(feature = "service"),
    allow(rustdoc::broken_intra_doc_links, reason = "the front page names items of all features")
)]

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

/// The core, for the ids, memberships and ports in this crate's signatures.
pub use raft_core;
#[doc(inline)]
pub use raft_server_groups as groups;
#[cfg(feature = "metrics")]
pub use raft_server_node::metrics;
pub use raft_server_node::{
    Agreement, AppliedCommand, BackupError, BackupWriter, BoxError, CapturedState,
    ChangeMembershipError, CommandError, CommandStream, Conflict, Consistency, DURATION_BUCKETS,
    DirectoryChange, DirectoryChanged, Divergence, DurationHistogram, EntryTimes, EventStream,
    Exclusion, Freshness, Health, HeldDirectory, HistoryId, HistoryStatus, HostFinding,
    HostInsight, InvalidPosition, LONG_DURATION_BUCKETS, Leadership, Leading, LeftBehind,
    LongDurations, MembershipInForce, Moment, NewCluster, Node, NodeBuilder, NodeCounters,
    NodeExplanation, NodeHandle, NodeStatus, Origin, Position, Problem, ProblemKind, PromptApply,
    ProposeError, QueueDepths, QueueLimits, QuorumAtRisk, ReadError, ReadOutput, RecordingError,
    RecordingOptions, RefusedBy, RefusedSnapshot, Removal, RepairObstacle, RepairState,
    ReplacedState, RestoreError, Retirement, SavedRecording, SnapshotOptions, SnapshotRequestError,
    SourceReader, StartError, StateDigests, StopAnswer, StopReason, StopVerdict, StreamError,
    StreamedEvent, Survivor, TooLittleSpace, TransferDirection, TransferError, TransferProgress,
    Volume, WaitError, Waiter, WrittenSource, Yielded, allow_inline_polls, recovery, typed,
};
#[cfg(feature = "quic")]
pub use raft_server_node::{CertificateLoader, QuicOptions, renew_certificates};
#[cfg(feature = "certificates")]
pub use raft_server_protocol::certificates;
#[cfg(feature = "client")]
pub use raft_server_protocol::space;

// What only our own crates need. These paths are released, so they keep working. The glob also covers the items that
// exist because another crate has turned on a feature of the node.
#[doc(hidden)]
#[cfg(feature = "server")]
pub use raft_server_daemon::loopback::{ports as loopback_ports, proxy as loopback_proxy};
#[doc(hidden)]
pub use raft_server_node::*;
