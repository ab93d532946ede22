//! A Raft node around your state machine: the core with a log store and a transport, on a Tokio runtime.
//!
//! Depend on `raft-server`, which re-exports this crate, and prefer its `service::Service` unless your program has a client
//! protocol of its own. `Node::over_quic_with` (feature `quic`) starts a node with our log and transport, and
//! [`Node::builder`] one with any. A [`NodeHandle`] proposes commands to it, reads from it and shuts it down.
//!
//! ```
//! use raft_core::{ClusterId, Membership, NodeId};
//! use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
//! use raft_server_node::{BoxError, NewCluster, Node};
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
//!
//! # Tasks and threads
//!
//! One task, the *driver*, owns the core. Everything that the core must know arrives
//! in one mailbox: requests of callers, messages of peers, completions of the node's threads. The
//! driver takes the whole content, steps the core and dispatches the effects: messages to the
//! transport, work to threads. The *persister* writes the log with one sync a batch, the *log
//! reader* reads older entries back at the same time, and the *applier* runs the state machine.
//! A node with a snapshot store has a fourth one, which writes snapshots.
//! Their completions return through the mailbox, so that the driver wakes once for many of them.
//!
//! ```text
//! NodeHandle ──┐                     ┌─> persister ──┐
//! Transport  ──┼─> mailbox ─> driver ┼─> log reader ─┼─> mailbox
//! completions ─┘     (the core)      ├─> applier ────┘
//!                                    └─> Transport, callers
//! ```
//!
//! In a runtime that was built with [`allow_inline_polls`], a thread that has nothing else to do polls the driver itself
//! after its completion. The driver calls the log store or the state machine only if that declares that it never blocks.
//!
//! No other task reads the core. The driver publishes what others need to see: the
//! leadership and the membership after each change, the status on request.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod backup;
mod bootstrap;
mod builder;
mod capture;
mod clock;
mod consistency;
mod diagnosis;
mod digest;
mod directories;
mod disk_budget;
mod driver;
mod encoding;
mod error;
mod handle;
mod history;
mod history_options;
mod host;
pub mod hosted;
mod inbox;
mod life;
mod linked_voters;
mod log_task;
mod mailbox;
mod managed;
#[cfg(feature = "metrics")]
pub mod metrics;
mod new_cluster;
mod observation;
#[cfg(feature = "quic")]
mod over_quic;
mod panic_message;
mod peers;
mod position;
mod prefetch;
mod published;
#[cfg(feature = "quic")]
mod quic_options;
mod recordings;
pub mod recovery;
#[cfg(feature = "quic")]
mod renewal;
mod reserve_file;
mod running_clock;
mod shared;
mod shared_flush;
mod sleepers;
mod snapshot_error;
mod snapshots;
mod source_io;
mod start;
mod state_version;
mod term_floor;
mod threads;
pub mod typed;
mod volume;
mod witness;
mod witness_disk;

pub use backup::error::BackupError;
pub use backup::file::BackupWriter;
pub use backup::survivor::Survivor;
pub use builder::{Node, NodeBuilder};
pub use capture::CapturedState;
pub use consistency::{AppliedCommand, Consistency, Freshness, ReadOutput};
pub use error::{
    BoxError, ChangeMembershipError, CommandError, ProposeError, QuorumAtRisk, ReadError,
    StartError, StopReason, StreamError, TransferError, WaitError,
};
#[doc(hidden)]
pub use handle::CounterSums;
pub use handle::{CommandStream, Leading, NodeHandle, RecordingError, Waiter};
pub use history::{
    Agreement, Conflict, HistoryId, HistoryStatus, LeftBehind, Origin, Removal, RepairObstacle,
    RepairState, ReplacedState, Retirement, Yielded,
};
pub use history::{RolesStanding, RolesStatus, StatedRoles};
pub use host::{NodeTask, NodeThread, SimulatedHost};
pub use life::has_other_token;
pub use mailbox::{PromptApply, QueueLimits};
pub use new_cluster::NewCluster;
pub use observation::counters::NodeCounters;
pub use observation::divergence::{Divergence, StateDigests};
pub use observation::entry_times::EntryTimes;
pub use observation::event_stream::{EventStream, StreamedEvent};
pub use observation::exclusion::Exclusion;
pub use observation::explanation::{HostFinding, HostInsight, NodeExplanation, RefusedSnapshot};
pub use observation::health::Health;
pub use observation::histogram::{
    DURATION_BUCKETS, DurationHistogram, DurationRecorder, LONG_DURATION_BUCKETS, LongDurations,
};
pub use observation::peer_refusals::RefusedBy;
pub use observation::problem::{Problem, ProblemKind};
pub use observation::status::{Leadership, MembershipInForce, NodeStatus, QueueDepths};
pub use observation::stop_verdict::{StopAnswer, StopVerdict};
pub use observation::transfers::{TransferDirection, TransferProgress};
pub use position::{InvalidPosition, Position};
#[cfg(feature = "quic")]
pub use quic_options::QuicOptions;
pub use raft_inline_tasks::allow_inline_polls;
pub use raft_storage::data_directory::{DirectoryChange, DirectoryChanged, HeldDirectory};
pub use recordings::{Moment, RecordingOptions, SavedRecording};
#[cfg(feature = "quic")]
pub use renewal::{CertificateLoader, renew_certificates};
pub use snapshot_error::{RestoreError, SnapshotRequestError, TooLittleSpace};
pub use snapshots::SnapshotOptions;
pub use source_io::{SourceReader, WrittenSource};
pub use volume::Volume;
pub use witness::is_witness_store;
