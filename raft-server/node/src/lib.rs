//! The node: the core with a log store, a transport and a state machine.
//!
//! One task, the *driver*, owns the core ([`driver`]). Everything that the core must know arrives
//! in one mailbox: requests of callers, messages of peers, completions of the node's threads. The
//! driver takes the whole content, steps the core and dispatches the effects: messages to the
//! transport, work to threads. The *persister* writes the log with one sync a batch, the *log
//! reader* reads older entries back at the same time, and the *applier* runs the state machine.
//! A node with a snapshot store has a fourth one, which writes snapshots ([`snapshots`]).
//! Their completions return through the mailbox, so that the driver wakes once for many of them.
//!
//! ```text
//! NodeHandle ──┐                     ┌─> persister ──┐
//! Transport  ──┼─> mailbox ─> driver ┼─> log reader ─┼─> mailbox
//! completions ─┘     (the core)      ├─> applier ────┘
//!                                    └─> Transport, callers
//! ```
//!
//! No other task or thread reads the core. The driver publishes what others need to see: the
//! leadership and the membership after each change, the status on request ([`shared`]).

mod builder;
mod clock;
mod consistency;
mod driver;
mod encoding;
mod error;
mod handle;
mod host;
mod mailbox;
mod observation;
mod peers;
mod running_clock;
mod shared;
mod snapshots;
mod start;
mod threads;
pub mod typed;

pub use builder::{Node, NodeBuilder};
pub use consistency::{AppliedCommand, Consistency, Freshness, ReadOutput};
pub use error::{
    BoxError, ChangeMembershipError, ProposeError, ReadError, StartError, StopReason,
    TransferError, WaitError,
};
pub use handle::NodeHandle;
pub use host::{NodeTask, NodeThread, SimulatedHost};
pub use mailbox::queue_limits::QueueLimits;
pub use observation::counters::NodeCounters;
pub use observation::entry_times::EntryTimes;
pub use observation::event_stream::{EventStream, StreamedEvent};
pub use observation::exclusion::Exclusion;
pub use observation::explanation::{HostFinding, HostInsight, NodeExplanation};
pub use observation::histogram::{
    DURATION_BUCKETS, DurationHistogram, LONG_DURATION_BUCKETS, LongDurations,
};
pub use observation::status::{Leadership, MembershipInForce, NodeStatus, QueueDepths};
pub use peers::peer_refusals::RefusedBy;
pub use snapshots::{
    CapturedState, RestoreError, SnapshotOptions, SnapshotRequestError, TooLittleSpace,
    TransferDirection, TransferProgress,
};
