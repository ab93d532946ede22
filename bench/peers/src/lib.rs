//! One gRPC client for etcd and for the etcd port of `raft-server`, and clusters of both.

pub mod client;
pub mod cluster;
mod grpc;
pub mod latencies;
pub mod messages;
// Of the crate `bench`, on which this one does not depend: that would compile the server again.
#[path = "../../src/meter.rs"]
pub mod meter;
pub mod pace;
#[path = "../../src/usage.rs"]
pub mod usage;
