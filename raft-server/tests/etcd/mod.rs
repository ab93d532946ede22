//! The port for clients of etcd, on processes of the built binary.
#![allow(clippy::unwrap_used, reason = "tests")]

mod auth;
mod grpc;
mod json;
mod members;
mod nodes;
