//! What the nodes of a cluster use during a measurement.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::cluster::Cluster;
use super::figures::Figures;
use super::usage::{
    Device, Footprint, MachineTime, TICK, Thread, Usage, process_cpu, sent_packets,
};

/// The counters at the start of a measurement.
#[derive(Debug)]
pub struct Meter {
    processes: Vec<(u32, Usage, BTreeMap<i32, Thread>)>,
    directory: PathBuf,
    device: Option<Device>,
    packets: u64,
    machine: MachineTime,
    generator_cpu: Duration,
}

impl Meter {
    /// Begins to count what the running nodes use.
    pub fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let read = |id| anyhow::Ok((id, Usage::of(id)?, Thread::all_of(id)?));
        let processes = cluster.running().map(|node| read(cluster.pid(node)));
        Ok(Self {
            processes: processes.collect::<anyhow::Result<_>>()?,
            directory: cluster.path(""),
            device: Device::of(&cluster.path("")),
            packets: sent_packets()?,
            machine: MachineTime::now()?,
            generator_cpu: process_cpu(),
        })
    }

    /// The amounts that were used since the start, for [`Figures::using`].
    pub fn used(&self) -> anyhow::Result<Figures> {
        let us = |time: Duration| time.as_secs_f64() * 1e6;
        let (before, now) = (self.machine, MachineTime::now()?);
        let all = |time: MachineTime| us(time.busy + time.idle + time.stolen);
        let mut used = Figures {
            packets: (sent_packets()? - self.packets) as f64,
            generator_cpu_us: us(process_cpu() - self.generator_cpu),
            machine_cpu_us: us(now.busy) - us(before.busy),
            stolen_percent: 100.0 * (us(now.stolen) - us(before.stolen))
                / (all(now) - all(before)).max(1.0),
            ..Figures::default()
        };
        for (id, usage_before, threads_before) in &self.processes {
            let (usage, mut threads) = (Usage::of(*id)?, Vec::new());
            for (id, thread) in Thread::all_of(*id)? {
                let (cpu, switches) =
                    threads_before.get(&id).map(|it| (it.cpu, it.switches)).unwrap_or_default();
                used.switches += thread.switches.saturating_sub(switches) as f64;
                threads.push((thread.name, us(thread.cpu.saturating_sub(cpu))));
            }
            // The time of a process includes threads that have ended, but its two parts are rounded to ticks.
            let of_process = us(usage.cpu.saturating_sub(usage_before.cpu + 2 * TICK));
            used.cpu_us += of_process.max(threads.iter().map(|thread| thread.1).sum());
            used.threads.push(threads);
            used.written_bytes += (usage.written_bytes - usage_before.written_bytes) as f64;
            used.memory_mib = used.memory_mib.max((Footprint::of(*id)?.peak_bytes >> 20) as f64);
        }
        if let Some((before, now)) = self.device.zip(Device::of(&self.directory)) {
            used.syncs = (now.flushes - before.flushes) as f64;
            used.written_bytes =
                used.written_bytes.min((now.written_bytes - before.written_bytes) as f64);
        }
        Ok(used)
    }
}
