//! All that the pools and the drivers use of threads and clocks. `tests/interleavings` replaces this module to run
//! them under loom.

pub(super) use std::sync::{Condvar, Mutex, MutexGuard};
pub(super) use std::thread::Builder;
use std::time::Duration;
pub(super) use std::time::Instant;

pub(super) use crate::unpoisoned::lock;

/// The CPU time that this thread has used, where the system tells it.
pub(super) fn cpu_time() -> Option<Duration> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().ok();
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    let time = None;
    time
}
