//! Everything on its way to the driver: requests of callers, messages of peers, completions of threads.

pub(crate) mod apply_waiters;
pub(crate) mod arrivals;
pub(crate) mod host_message;
pub(crate) mod log_holds;
mod queue;
pub(crate) mod queue_limits;
mod recovered_weight;
pub(crate) mod request;
pub(crate) mod service_messages;
pub(crate) mod snapshot_report;

pub(crate) use queue::Mailbox;
