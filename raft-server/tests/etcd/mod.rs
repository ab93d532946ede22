//! The port for clients of etcd, on processes of the built binary.
#![allow(clippy::unwrap_used, reason = "tests")]

mod admin;
mod auth;
mod bursts;
mod certificates;
#[cfg(target_os = "linux")]
mod changed_directory;
mod connection;
mod corruption;
mod directories;
mod etcd_files;
mod fence;
pub(crate) mod flags;
mod floors;
mod following;
mod forced;
mod grpc;
mod history;
mod json;
mod large_requests;
mod limits;
mod locks;
mod members;
mod memory;
mod metrics;
pub(crate) mod migration;
pub(crate) mod nodes;
mod peculiarities;
mod ports_and_logs;
mod probes;
mod range_stream;
mod recipes;
mod released_types;
mod restart;
mod slow_clients;
mod traces;
mod unread;
mod voters;
mod witnesses;
