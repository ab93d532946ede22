//! Tests of the stores: the conformance suites, damaged disks, and crashes.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

#[cfg(target_os = "linux")]
mod changed_directory;
mod crash;
mod damage;
mod directory;
mod history;
mod large_entries;
mod long_logs;
mod setup;
mod shared_log;
mod snapshots;
mod spare_space;
mod suite;
