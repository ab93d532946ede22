//! Everything on its way to the driver: requests of callers, messages of peers, completions of threads.

mod apply_waiters;
mod arrivals;
mod deferral;
mod host_message;
mod inquiries;
mod log_holds;
mod owner;
mod queue;
mod queue_limits;
mod recovered_weight;
mod request;
mod service_messages;
mod snapshot_report;

pub(crate) use apply_waiters::ApplyWaiters;
pub use apply_waiters::PromptApply;
pub(crate) use arrivals::{ApplierReport, Arrivals, DeferredDigest};
pub(crate) use deferral::Deferral;
pub(crate) use host_message::{
    ClockReadings, Digests, FilesMessage, ForwardId, HealthMessage, HostMessage, LeaderRequest,
    LeaderResponse, Search,
};
pub(crate) use inquiries::{Inquiries, Inquiry};
pub(crate) use log_holds::{LogHold, LogHolds};
pub(crate) use owner::Owner;
pub use owner::WorkerInbox;
pub(crate) use queue::Mailbox;
pub use queue_limits::QueueLimits;
pub(crate) use queue_limits::busy;
pub(crate) use request::{
    AdminCommand, EntriesRequest, MembershipChangeSender, ProposalSender, QueuedLeaderRequest,
    QueuedMembershipChange, QueuedProposal, QueuedRead, QueuedTransfer, ReadSender, TransferSender,
};
pub(crate) use service_messages::ServiceMessages;
pub(crate) use snapshot_report::{CompactionSender, SnapshotReport, SnapshotRequest};
