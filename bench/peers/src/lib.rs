//! Clusters of etcd and of `raft-server`, and the calls that the benchmarks make at both.

pub mod client;
pub mod cluster;
mod relay;
