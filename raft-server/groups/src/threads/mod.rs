//! Where the work of all groups runs.

mod drivers;
mod job_queue;
mod machine;
mod pool;
mod system;
#[cfg(test)]
mod tests;

pub(crate) use machine::{Machine, Simulation, catch_panic};
