//! What processes and the whole machine have used, from `/proc`.
#![expect(clippy::missing_errors_doc, reason = "every failure ends the benchmark with its cause")]

use std::fs;
use std::time::Duration;

use anyhow::Context;

/// Clock ticks a second in `/proc`, the same on every Linux.
pub(crate) const TICKS_A_SECOND: u32 = 100;

/// What processes have used.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Bytes that were passed on to the disk.
    pub written_bytes: u64,
    /// Bytes that were read from files, also from the cache of the kernel.
    pub read_bytes: u64,
}

impl Usage {
    /// The usage of a running process.
    pub fn of(process: u32) -> anyhow::Result<Self> {
        let io = fs::read_to_string(format!("/proc/{process}/io"))?;
        Ok(Self {
            cpu: cpu_time(process)?,
            written_bytes: number(&io, "write_bytes:")?,
            read_bytes: number(&io, "rchar:")?,
        })
    }

    /// What was used since an earlier reading.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
            read_bytes: self.read_bytes.saturating_sub(earlier.read_bytes),
        }
    }
}

/// Processor time of this machine so far, in ticks.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineTime {
    all: u64,
    idle: u64,
    stolen: u64,
}

impl MachineTime {
    /// The present time.
    pub fn now() -> anyhow::Result<Self> {
        /// The places of some times, after the name of the line.
        const IDLE: usize = 3;
        const WAITING: usize = 4;
        const STOLEN: usize = 7;
        let text = fs::read_to_string("/proc/stat")?;
        let ticks = text.lines().next().unwrap_or_default().split_whitespace().skip(1);
        let ticks: Vec<u64> = ticks.map(|number| number.parse().unwrap_or(0)).collect();
        // The time of guests, which follows, is part of the user time.
        let all = ticks.iter().take(STOLEN + 1).sum();
        let at = |place| ticks.get(place).copied().unwrap_or(0);
        Ok(Self { all, idle: at(IDLE) + at(WAITING), stolen: at(STOLEN) })
    }

    /// The time since an earlier reading in which processors of this machine computed, all together.
    #[must_use]
    pub fn busy_since(self, earlier: Self) -> Duration {
        let unused = |time: Self| time.idle + time.stolen;
        let ticks = (self.all - earlier.all).saturating_sub(unused(self) - unused(earlier));
        Duration::from_secs(ticks) / TICKS_A_SECOND
    }

    /// The part of the time since an earlier reading, in percent, in which the host of a virtual machine
    /// kept processors that this machine needed.
    #[must_use]
    pub fn stolen_percent_since(self, earlier: Self) -> f64 {
        let (all, stolen) = (self.all - earlier.all, self.stolen - earlier.stolen);
        100.0 * stolen as f64 / all.max(1) as f64
    }
}

impl std::iter::Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(usages: I) -> Self {
        usages.fold(Self::default(), |sum, usage| Self {
            cpu: sum.cpu + usage.cpu,
            written_bytes: sum.written_bytes + usage.written_bytes,
            read_bytes: sum.read_bytes + usage.read_bytes,
        })
    }
}

/// An amount of memory in the status of a process, such as `VmRSS:`.
pub(crate) fn memory_bytes(process: u32, name: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    Ok(number(&status.replace(" kB", ""), name)? << 10)
}

/// The number in the line of a file in `/proc` that begins with `name`.
pub(crate) fn number(text: &str, name: &str) -> anyhow::Result<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    Ok(value.with_context(|| format!("no {name}"))?.trim().parse()?)
}

/// The CPU time of a process, from the 14th and 15th field of its `stat`.
fn cpu_time(process: u32) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The second field is a name in parentheses, which may contain any character.
    let (_, fields) = stat.rsplit_once(')').context("a stat without a name")?;
    let mut times = fields.split_whitespace().skip(11).map(str::parse::<u32>);
    let mut next = || times.next().context("a short stat");
    let ticks = next()?? + next()??;
    Ok(Duration::from_secs(1) * ticks / TICKS_A_SECOND)
}
