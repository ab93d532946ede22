//! Ports and links of nodes that run on this machine only: clusters for development, tests and benchmarks.

pub mod ports;
pub mod proxy;
