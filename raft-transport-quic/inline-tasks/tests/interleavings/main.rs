//! The sources of the crate under loom, which runs each test in every order of its threads, up to a bound on
//! preemptions. A lost wake-up shows as a deadlock.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]
#![allow(unreachable_pub, reason = "the sources are those of a library")]

// First, so that its `thread_local!` replaces the standard one in the modules below.
#[macro_use]
mod system;

#[path = "../../src/home.rs"]
mod home;
mod races;
#[path = "../../src/task.rs"]
mod task;
#[path = "../../src/turn.rs"]
mod turn;
#[path = "../../src/wrapper.rs"]
mod wrapper;
