//! Where the work of all groups runs.

mod drivers;
mod machine;
mod pool;

pub(crate) use machine::{Machine, Simulation, catch_panic};
