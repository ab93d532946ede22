//! Tests that record the system calls of their own process with `strace`, or make them fail. Without
//! permission to trace processes they are skipped.
//!
//! A power failure leaves what was synced, and any part of the rest. From the recorded calls these tests
//! compute what it can leave after each of them, and open the store on that.
//!
//! They are a binary of their own because they start processes: until a new process executes its program,
//! it holds the locks of the stores that other tests close meanwhile.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]
#![allow(clippy::print_stdout, reason = "prints the seed of a test")]

mod failures;
#[path = "../history/mod.rs"]
mod history;
mod logs;
#[path = "../setup/mod.rs"]
mod setup;
mod snapshots;
mod trace;
