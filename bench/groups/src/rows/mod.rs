//! The measurements.

mod failover;
mod idle;
mod plan;
mod restart;
mod writes;

pub(crate) use plan::measure;
