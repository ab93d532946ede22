//! The client protocol and the client: against nodes in this process, and against a fake node whose
//! every response the test decides.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "in a test an unexpected value is a failure, whatever it is"
)]

mod access;
mod backups;
mod call_streams;
mod calls;
mod close;
mod cluster;
mod cold_reads;
mod fake_node;
mod forwarding;
mod greedy;
mod half_open;
mod hello;
mod large_ranges;
mod membership_examples;
mod operations;
mod program;
mod protocol_document;
pub(crate) mod raw_client;
mod read_groups;
mod redirects;
mod response_budget;
mod sessions;
mod setup;
mod simulated;
mod single;
mod stall;
pub(crate) mod tls;
