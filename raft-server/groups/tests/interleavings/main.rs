//! The sources of the pools and the workers under loom, which runs each test in every order of its threads, up to a bound
//! on preemptions. A lost wake-up shows as a deadlock.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]
#![allow(dead_code, reason = "the sources are those of a library")]

#[path = "../../src/threads/flusher.rs"]
mod flusher;
mod flushes;
#[path = "../../src/threads/job_queue.rs"]
mod job_queue;
#[path = "../../src/threads/pool.rs"]
mod pool;
mod slow_calls;
mod system;
#[path = "../../src/threads/timers.rs"]
mod timers;
mod wakes;
#[path = "../../src/threads/worker.rs"]
mod worker;
#[path = "../../src/threads/worker_inbox.rs"]
mod worker_inbox;
#[path = "../../src/threads/workers.rs"]
mod workers;

mod slots {
    pub(crate) struct Slot {
        pub(crate) is_wanted: std::sync::atomic::AtomicBool,
    }
}
