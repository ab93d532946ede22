//! Where the work of all groups runs.

mod flusher;
mod job_queue;
mod machine;
mod pool;
mod system;
#[cfg(test)]
mod tests;
mod timers;
mod worker;
mod worker_inbox;
mod workers;

pub(crate) use flusher::Flush;
pub(crate) use machine::{Machine, Simulation, catch_panic};
