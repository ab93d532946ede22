//! The sources of the pools and the drivers under loom, which runs each test in every order of its threads, up to a bound
//! on preemptions. A lost wake-up shows as a deadlock.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]
#![allow(dead_code, reason = "the sources are those of a library")]

#[path = "../../src/threads/drivers.rs"]
mod drivers;
#[path = "../../src/threads/job_queue.rs"]
mod job_queue;
#[path = "../../src/threads/pool.rs"]
mod pool;
mod slow_calls;
mod system;
mod wakes;

mod slots {
    pub(crate) struct Slot {
        pub(crate) is_wanted: std::sync::atomic::AtomicBool,
    }
}
