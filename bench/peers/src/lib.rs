//! One gRPC client for etcd and for the etcd port of `raft-server`, and clusters of both.

pub mod client;
pub mod cluster;
mod grpc;
pub mod messages;
