//! Everything on its way to the driver: requests of callers, messages of peers, completions of threads.

pub(crate) mod arrivals;
pub(crate) mod host_message;
pub(crate) mod inbox;
mod queue;
pub(crate) mod queue_limits;
pub(crate) mod request;
pub(crate) mod service_messages;

pub(crate) use queue::Mailbox;
