//! What the nodes of a cluster use during a measurement.
#![expect(clippy::missing_errors_doc, reason = "every failure ends the benchmark with its cause")]

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;

use crate::usage::{TICKS_A_SECOND, Usage, number};

/// The counters at the start of a measurement.
#[derive(Debug)]
pub struct Meter {
    processes: Vec<u32>,
    /// The file with the counters of their disk.
    device: PathBuf,
    before: Reading,
}

/// What was used during a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Used {
    /// User and system time of the nodes.
    pub cpu: Duration,
    /// How often a thread of the nodes began to wait. Threads that have ended meanwhile do not count.
    pub switches: u64,
    /// Requests of all programs to the disk to make everything durable. The kernel joins concurrent ones, and sends
    /// none to a disk without a volatile cache.
    pub syncs: u64,
    /// Datagrams of UDP and segments of TCP that all programs have sent.
    pub packets: u64,
    /// The smaller of what the nodes have passed on to the disk, and what the disk has written.
    ///
    /// The first is too high if small writes follow large ones in a file: the kernel keeps it in large units then, and
    /// counts a whole one for each change. The second includes other programs.
    pub written_bytes: u64,
}

#[derive(Debug)]
struct Reading {
    processes: Usage,
    /// By their directories in `/proc`.
    threads: HashMap<PathBuf, Thread>,
    /// `None` for a file system in memory or on several disks.
    device: Option<Device>,
    packets: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Thread {
    cpu: Duration,
    switches: u64,
}

#[derive(Clone, Copy, Debug)]
struct Device {
    written_bytes: u64,
    flushes: u64,
}

impl Meter {
    /// Begins a measurement of processes that have their data on the disk of this directory.
    pub fn start(processes: Vec<u32>, directory: &Path) -> anyhow::Result<Self> {
        let device = rustix::fs::stat(directory)?.st_dev;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let mut device = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
        // A partition counts no flushes.
        if device.join("partition").exists() {
            device.push("..");
        }
        device.push("stat");
        Ok(Self { before: Reading::now(&processes, &device)?, processes, device })
    }

    /// What was used since the start.
    pub fn used(&self) -> anyhow::Result<Used> {
        let (before, now) = (&self.before, Reading::now(&self.processes, &self.device)?);
        let processes = now.processes.since(before.processes);
        let mut threads = Thread::default();
        for (directory, thread) in &now.threads {
            let earlier = before.threads.get(directory).copied().unwrap_or_default();
            threads.cpu += thread.cpu.saturating_sub(earlier.cpu);
            threads.switches += thread.switches.saturating_sub(earlier.switches);
        }
        // The time of a process includes threads that have ended, but its two parts are rounded to ticks.
        let rounding = Duration::from_secs(2 * self.processes.len() as u64) / TICKS_A_SECOND;
        let device = before.device.zip(now.device);
        let of_device = device.map(|(before, now)| now.written_bytes - before.written_bytes);
        Ok(Used {
            cpu: threads.cpu.max(processes.cpu.saturating_sub(rounding)),
            switches: threads.switches,
            syncs: device.map_or(0, |(before, now)| now.flushes - before.flushes),
            packets: now.packets - before.packets,
            written_bytes: processes.written_bytes.min(of_device.unwrap_or(u64::MAX)),
        })
    }
}

impl Reading {
    fn now(processes: &[u32], device: &Path) -> anyhow::Result<Self> {
        let mut threads = HashMap::new();
        for process in processes {
            for entry in fs::read_dir(format!("/proc/{process}/task"))? {
                let directory = entry?.path();
                threads.extend(Thread::of(&directory).map(|thread| (directory, thread)));
            }
        }
        let network = fs::read_to_string("/proc/net/snmp")?;
        Ok(Self {
            processes: processes.iter().copied().map(Usage::of).sum::<anyhow::Result<_>>()?,
            threads,
            device: Device::of(device),
            packets: sent(&network, "Udp: ", "OutDatagrams")? + sent(&network, "Tcp: ", "OutSegs")?,
        })
    }
}

impl Thread {
    /// `None` if it has ended.
    fn of(directory: &Path) -> Option<Self> {
        let status = fs::read_to_string(directory.join("status")).ok()?;
        // Not every kernel has this file.
        let times = fs::read_to_string(directory.join("schedstat")).unwrap_or_default();
        let nanos = times.split(' ').next().and_then(|nanos| nanos.parse().ok());
        Some(Self {
            cpu: Duration::from_nanos(nanos.unwrap_or(0)),
            switches: number(&status, "voluntary_ctxt_switches:").ok()?,
        })
    }
}

impl Device {
    fn of(file: &Path) -> Option<Self> {
        const SECTORS_WRITTEN: usize = 6;
        const FLUSHES: usize = 15;
        const SECTOR_BYTES: u64 = 512;
        let counts = fs::read_to_string(file).ok()?;
        let count = |place| counts.split_whitespace().nth(place)?.parse::<u64>().ok();
        Some(Self {
            written_bytes: count(SECTORS_WRITTEN)? * SECTOR_BYTES,
            flushes: count(FLUSHES).unwrap_or(0),
        })
    }
}

/// A count of `/proc/net/snmp`, in which each protocol has a line of names and one of numbers.
fn sent(text: &str, protocol: &str, name: &str) -> anyhow::Result<u64> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(protocol));
    let (names, numbers) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let column = names.split(' ').zip(numbers.split(' ')).find(|column| column.0 == name);
    Ok(column.with_context(|| format!("/proc/net/snmp has no {name}"))?.1.parse()?)
}
