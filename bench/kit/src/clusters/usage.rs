//! What processes and the whole machine use. Only this file reads `/proc` and `/sys`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use procfs_core::net::UdpNetEntries;
use procfs_core::process::{Io, Schedstat, Stat, Status};
use procfs_core::{ExplicitSystemInfo, FromRead, FromReadSI, KernelStats};

/// The unit of times in `/proc`, the same on every Linux.
pub(super) const TICK: Duration = Duration::from_millis(10);
/// Of these only the byte order matters: times are read as counts of ticks.
const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
    boot_time_secs: 0,
    ticks_per_second: 100,
    page_size: 4096,
    is_little_endian: cfg!(target_endian = "little"),
};

/// What a process has used since its start.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Bytes that were passed on to the disk.
    pub written_bytes: u64,
    /// Bytes that were read from files, also from the cache of the kernel.
    pub read_bytes: u64,
}

/// What a process holds.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    /// Its resident memory now.
    pub resident_bytes: u64,
    /// Its largest resident memory since its start.
    pub peak_bytes: u64,
    /// Its threads.
    pub threads: u64,
    /// Its file descriptors.
    pub descriptors: u64,
}

/// What a thread has used.
#[derive(Clone, Debug)]
pub(super) struct Thread {
    pub(super) name: String,
    /// Zero if the kernel does not count it.
    pub(super) cpu: Duration,
    /// How often it began to wait.
    pub(super) switches: u64,
}

/// The time of all processors of this machine so far.
#[derive(Clone, Copy, Debug)]
pub struct MachineTime {
    /// While they computed, also in the kernel.
    pub busy: Duration,
    pub(super) idle: Duration,
    /// While the host of a virtual machine kept processors that the machine needed.
    pub(super) stolen: Duration,
}

/// What a disk has done for all programs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Device {
    pub(super) written_bytes: u64,
    pub(super) flushes: u64,
}

impl Usage {
    /// The usage of a running process.
    pub fn of(process: u32) -> anyhow::Result<Self> {
        let stat = Stat::from_file(format!("/proc/{process}/stat"))?;
        let io = Io::from_file(format!("/proc/{process}/io"))?;
        let cpu = ticks(stat.utime + stat.stime);
        Ok(Self { cpu, written_bytes: io.write_bytes, read_bytes: io.rchar })
    }
}

impl Footprint {
    /// The footprint of a running process.
    pub fn of(process: u32) -> anyhow::Result<Self> {
        let status = Status::from_file(format!("/proc/{process}/status"))?;
        let (resident, peak) = status.vmrss.zip(status.vmhwm).context("a process has ended")?;
        Ok(Self {
            resident_bytes: resident << 10,
            peak_bytes: peak << 10,
            threads: status.threads,
            descriptors: fs::read_dir(format!("/proc/{process}/fd"))?.count() as u64,
        })
    }
}

impl Thread {
    /// The threads of a process, by their ids.
    pub(super) fn all_of(process: u32) -> anyhow::Result<BTreeMap<i32, Self>> {
        let read = |directory: &Path| {
            // A thread may end meanwhile.
            let status = Status::from_file(directory.join("status")).ok()?;
            let times = Schedstat::from_file(directory.join("schedstat"));
            let cpu = Duration::from_nanos(times.map_or(0, |times| times.sum_exec_runtime));
            let switches = status.voluntary_ctxt_switches?;
            Some((status.pid, Self { name: status.name, cpu, switches }))
        };
        let entries = fs::read_dir(format!("/proc/{process}/task"))?;
        Ok(entries.filter_map(|entry| read(&entry.ok()?.path())).collect())
    }
}

impl MachineTime {
    /// The present time.
    pub fn now() -> anyhow::Result<Self> {
        let all = KernelStats::from_file("/proc/stat", &SYSTEM)?.total;
        let interrupts = all.irq.unwrap_or(0) + all.softirq.unwrap_or(0);
        Ok(Self {
            busy: ticks(all.user + all.nice + all.system + interrupts),
            idle: ticks(all.idle + all.iowait.unwrap_or(0)),
            stolen: ticks(all.steal.unwrap_or(0)),
        })
    }
}

impl Device {
    /// The disk of a directory; `None` for a file system in memory or on several disks.
    pub(super) fn of(directory: &Path) -> Option<Self> {
        const SECTORS_WRITTEN: usize = 6;
        const FLUSHES: usize = 15;
        const SECTOR_BYTES: u64 = 512;
        let device = rustix::fs::stat(directory).ok()?.st_dev;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
        // A partition counts no flushes.
        let file = if device.join("partition").exists() { "../stat" } else { "stat" };
        let counts = fs::read_to_string(device.join(file)).ok()?;
        let count = |place| counts.split_whitespace().nth(place)?.parse::<u64>().ok();
        let written_bytes = count(SECTORS_WRITTEN)? * SECTOR_BYTES;
        Some(Self { written_bytes, flushes: count(FLUSHES).unwrap_or(0) })
    }
}

/// The CPU time of this process, all threads included, in user and system mode.
pub fn process_cpu() -> Duration {
    let clock = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    clock.try_into().unwrap_or(Duration::ZERO)
}

/// The datagrams of UDP and segments of TCP that all programs have sent.
pub(super) fn sent_packets() -> anyhow::Result<u64> {
    // The parser of procfs fails if a kernel lacks any of the other counts.
    let text = fs::read_to_string("/proc/net/snmp")?;
    let count = |protocol, name| {
        let mut lines = text.lines().filter_map(|line| line.strip_prefix(protocol));
        let mut columns = lines.next()?.split(' ').zip(lines.next()?.split(' '));
        columns.find(|column| column.0 == name)?.1.parse::<u64>().ok()
    };
    let counts = count("Udp: ", "OutDatagrams").zip(count("Tcp: ", "OutSegs"));
    counts.map(|(udp, tcp)| udp + tcp).context("/proc/net/snmp lacks the sent packets")
}

fn ticks(count: u64) -> Duration {
    TICK.mul_f64(count as f64)
}

/// Whether a process has a UDP socket at this IPv4 address.
pub(super) fn is_bound(address: SocketAddr) -> anyhow::Result<bool> {
    let sockets = UdpNetEntries::from_file("/proc/net/udp", &SYSTEM)?;
    Ok(sockets.0.iter().any(|socket| socket.local_address == address))
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use raft_server_client::loopback_ports::LoopbackPorts;

    use super::*;

    #[test]
    fn reserved_port_is_bound_only_once_it_has_a_socket() {
        let ports = LoopbackPorts::reserve(1, 0).unwrap();
        let address = ports.udp().next().unwrap();
        assert!(!is_bound(address).unwrap());
        let _socket = UdpSocket::bind(address).unwrap();
        // The list can skip a line while other sockets are closed.
        assert!((0..100).any(|_| is_bound(address).unwrap()));
    }
}
