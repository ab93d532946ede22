//! What a process uses, from `/proc`.

use std::fs;

use anyhow::Context;

/// Clock ticks a second in `/proc`, the same on every Linux.
const TICKS_A_SECOND: f64 = 100.0;

#[derive(Clone, Copy)]
pub(crate) struct Usage {
    /// User and system time since its start.
    pub(crate) cpu_seconds: f64,
    pub(crate) resident_kib: f64,
    pub(crate) threads: f64,
    pub(crate) descriptors: f64,
}

impl Usage {
    pub(crate) fn of(process: u32) -> anyhow::Result<Self> {
        let status = fs::read_to_string(format!("/proc/{process}/status"))?;
        Ok(Self {
            cpu_seconds: cpu_seconds(process)?,
            resident_kib: number(&status, "VmRSS:")?,
            threads: number(&status, "Threads:")?,
            descriptors: fs::read_dir(format!("/proc/{process}/fd"))?.count() as f64,
        })
    }
}

/// By how much a figure has grown in each process.
pub(crate) fn growth(before: &[Usage], after: &[Usage], figure: fn(&Usage) -> f64) -> Vec<f64> {
    before.iter().zip(after).map(|(before, after)| figure(after) - figure(before)).collect()
}

fn number(status: &str, name: &str) -> anyhow::Result<f64> {
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("a host has no {name} it has ended"))?.parse()?)
}

/// The 14th and 15th field of `stat`.
fn cpu_seconds(process: u32) -> anyhow::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The second field is a name in parentheses, which may contain any character.
    let (_, fields) = stat.rsplit_once(')').context("a stat without a name")?;
    let times = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Ok(times.sum::<Result<f64, _>>()? / TICKS_A_SECOND)
}
