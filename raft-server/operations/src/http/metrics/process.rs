//! The resources that this process uses.

use std::fmt;
use std::time::Duration;

use raft_server_node::metrics::Page;
use rustix::process::{Resource, getrlimit};

/// The resources that this process uses; `None` where the system does not report one (outside of
/// Linux).
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Process {
    /// User and system time.
    pub(super) cpu: Option<Duration>,
    /// Resident memory in bytes.
    pub(super) resident_bytes: Option<u64>,
    /// Open file descriptors.
    pub(super) open_files: Option<u64>,
    /// The limit of open file descriptors.
    pub(super) open_files_max: Option<u64>,
}

impl Process {
    /// Reads the present values.
    pub(crate) fn read() -> Self {
        let clock = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        let cpu = u64::try_from(clock.tv_sec)
            .ok()
            .zip(u32::try_from(clock.tv_nsec).ok())
            .map(|(seconds, nanos)| Duration::new(seconds, nanos));
        let resident_bytes = std::fs::read_to_string("/proc/self/status").ok().and_then(|status| {
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
            let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
            Some(kibibytes * 1024)
        });
        let open_files = std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
        let open_files_max = getrlimit(Resource::Nofile).current;
        Self { cpu, resident_bytes, open_files, open_files_max }
    }

    /// The standard metrics of a process.
    pub(crate) fn write(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        if let Some(cpu) = self.cpu {
            let seconds = cpu.as_secs_f64();
            page.counter_f64("process_cpu_seconds", "User and system CPU time", seconds)?;
        }
        if let Some(bytes) = self.resident_bytes {
            page.gauge("process_resident_memory_bytes", "Resident memory", bytes)?;
        }
        if let Some(count) = self.open_files {
            page.gauge("process_open_fds", "Open file descriptors", count)?;
            page.gauge("os_fd_used", "The same as process_open_fds", count)?;
        }
        if let Some(count) = self.open_files_max {
            page.gauge("process_max_fds", "Maximum number of open file descriptors", count)?;
            page.gauge("os_fd_limit", "The same as process_max_fds", count)?;
        }
        Ok(())
    }
}
