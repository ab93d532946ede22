//! What several benchmarks share.

pub mod background;
pub mod cluster;
pub mod disk_use;
pub mod machine_faults;
pub mod meter;
pub mod usage;
pub mod writers;

use std::time::Duration;

/// The CPU time of this process, all threads included, in user and system mode.
#[must_use]
pub fn process_cpu() -> Duration {
    let clock = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    clock.try_into().unwrap_or(Duration::ZERO)
}
