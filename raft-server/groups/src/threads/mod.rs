//! Where the work of all groups runs.

mod machine;
mod pool;

pub(crate) use machine::{Machine, Simulation, catch_panic};
