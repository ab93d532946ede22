//! Everything on its way to the driver: requests of callers, messages of peers, completions of threads.

pub(super) mod arrivals;
pub(super) mod host_message;
pub(super) mod inbox;
mod queue;
pub(super) mod queue_limits;
pub(super) mod request;
pub(super) mod service_messages;

pub(super) use queue::Mailbox;
