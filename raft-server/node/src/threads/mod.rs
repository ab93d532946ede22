//! The threads that call the ports, which may block. They take work from the driver, and report to the mailbox.

pub(crate) mod applier;
pub(crate) mod digests;
pub(crate) mod executor;
pub(crate) mod log_reader;
pub(crate) mod log_writer;
pub(crate) mod on_demand;
pub(crate) mod persister;
mod set;
pub(crate) mod snapshot_writer;
pub(crate) mod work_queue;
pub(crate) mod worker;

pub(crate) use set::Threads;
