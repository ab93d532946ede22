//! What `raft-server-groups` puts in place of the parts that a single node owns.

mod child;
mod log;
mod schedule;

pub use crate::directories::{Directories, DirectoryWatch, Guarded};
pub use crate::driver::{HostedDriver, Pass};
pub use crate::host::WorkerPool;
pub use crate::life::Occasion;
pub use crate::log_task::LogTask;
pub use crate::mailbox::WorkerInbox;
pub use crate::managed::envelope::Outcome;
pub use crate::managed::record::{Due, Record as ManagedRecord};
pub use crate::managed::view::ManagedView;
pub use crate::observation::stop_evidence::{LeaderEvidence, MemberEvidence, StopEvidence};
pub use crate::observation::vitals::Vitals;
pub use crate::panic_message::panic_message;
pub use crate::prefetch::prefetch;
#[cfg(feature = "quic")]
pub use crate::quic_options::QuicParts;
#[doc(hidden)]
pub use crate::reserve_file::ReserveFile;
pub use crate::shared_flush::{Flushing, SharedFlush};
pub use crate::snapshots::gate::{Admission, SnapshotGate};
pub use crate::snapshots::permits::SnapshotPermits;
pub use crate::source_io::read_after_prefix;
pub use child::{child_history, child_membership, child_start, has_agreement, history_of};
pub use log::{GroupLog, LogOpening, LogReports, Pending};
pub use schedule::{Doorbell, Schedule, SpaceLevel, StartSchedule, Turn};

use std::sync::Arc;

/// The parts of a host that one of its groups uses.
#[allow(missing_debug_implementations, reason = "its parts have none")]
pub struct Hosting {
    /// In place of a log store and its thread.
    pub log: LogOpening,
    /// In place of the other threads.
    pub pool: Arc<dyn WorkerPool>,
    /// Called once the driver exists.
    pub schedule: StartSchedule,
}
pub use crate::witness::{is_witness_by_log, mark_witness_store};
