//! The native port and its protocol, on nodes in this process.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "in a test an unexpected value is a failure, whatever it is"
)]

mod access;
mod backups;
mod call_streams;
mod cluster;
mod cold_reads;
mod forwarding;
mod greedy;
mod half_open;
mod hello;
mod large_ranges;
mod member_records;
mod membership_examples;
mod operations;
mod protocol_document;
mod read_groups;
mod response_budget;
mod single;
mod stall;
mod start;
