//! Processes of the built binary: clusters, signals, disks.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests, and what they print")]

mod addresses;
mod bench;
mod browser;
mod certificates;
pub(crate) mod cluster;
mod command_ends;
mod commands;
mod coordination;
mod crash_loop;
mod dashboard;
mod dev;
mod fake_node;
mod forwarding;
mod full_disk;
mod history;
mod hostile_clients;
pub(crate) mod http;
mod installs;
mod log_in_files;
mod log_level;
mod lost_disks;
mod manual_pages;
pub(crate) mod membership;
mod mistaken_changes;
pub(crate) mod operations;
mod peer_identity;
pub(crate) mod poll;
mod recordings;
pub(crate) mod recover;
mod removed_node;
mod repeated_recovery;
pub(crate) mod running;
mod settings;
mod setup;
mod shutdown;
pub(crate) mod small_logs;
mod snapshots;
mod start;
mod status_watch;
mod supervisor;
mod without_udp;
