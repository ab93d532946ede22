//! The threads that call the ports, which may block. They take work from the driver, and report to the mailbox.

pub(super) mod applier;
pub(super) mod executor;
pub(super) mod log_reader;
pub(super) mod persister;
mod set;
pub(super) mod work_queue;
pub(super) mod worker;

pub(super) use set::Threads;
