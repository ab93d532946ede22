//! The table of the steps.

use std::time::{Duration, Instant};

use anyhow::ensure;

use bench::background::Background;

/// The bounds of the writes beside a step.
const P99_MAX: Duration = Duration::from_millis(100);
const LONGEST_MAX: Duration = Duration::from_secs(1);
/// The longest write while a leader fails: an election included.
const FAILOVER_MAX: Duration = Duration::from_secs(5);
/// A step that is late continues for up to so many times its bound: later steps need its result.
const PATIENCE: u32 = 3;
/// The time between two steps, so that the work of one does not count for the next.
const PAUSE: Duration = Duration::from_secs(5);

/// What a step is allowed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) time: Duration,
    /// Whether the step ends the process of the leader.
    pub(crate) fails_over: bool,
}

impl Bounds {
    pub(crate) const fn seconds(seconds: u64) -> Self {
        Self { time: Duration::from_secs(seconds), fails_over: false }
    }
}

/// Measures the steps and prints a row for each.
#[derive(Debug)]
pub(crate) struct Table {
    background: Background,
    only: Vec<String>,
    missed: Vec<&'static str>,
}

impl Table {
    pub(crate) fn new(background: Background, only: Vec<String>) -> Self {
        println!("| step | s | at most | writes/s | p99 ms | longest ms | | |");
        println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
        Self { background, only, missed: Vec::new() }
    }

    /// Whether a step is carried out.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }

    /// Carries out a step, which returns a remark for its row.
    pub(crate) async fn step(
        &mut self,
        name: &'static str,
        bounds: Bounds,
        work: impl Future<Output = anyhow::Result<String>>,
    ) {
        if !self.has(name) {
            return;
        }
        tokio::time::sleep(PAUSE).await;
        self.background.begin();
        let begun = Instant::now();
        let outcome = match tokio::time::timeout(PATIENCE * bounds.time, work).await {
            Ok(outcome) => outcome,
            Err(_) => Err(anyhow::anyhow!("it does not end")),
        };
        let (took, writes) = (begun.elapsed(), self.background.latencies());
        let longest_max = if bounds.fails_over { FAILOVER_MAX } else { LONGEST_MAX };
        let (verdict, remark) = match outcome {
            Err(error) => ("failed", format!("{error:#}")),
            Ok(remark) if writes.longest > longest_max => ("a write waits too long", remark),
            Ok(remark) if writes.p99 > P99_MAX && !bounds.fails_over => ("writes are slow", remark),
            Ok(remark) if took > bounds.time => ("it takes too long", remark),
            Ok(remark) => ("ok", remark),
        };
        if verdict != "ok" {
            self.missed.push(name);
        }
        println!(
            "| {name} | {:.1} | {} | {:.0} | {:.1} | {:.0} | {verdict} | {remark} |",
            took.as_secs_f64(),
            bounds.time.as_secs(),
            writes.per_second,
            writes.p99.as_secs_f64() * 1e3,
            writes.longest.as_secs_f64() * 1e3,
        );
    }

    /// # Errors
    /// When a step has missed a bound.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        ensure!(self.missed.is_empty(), "missed: {}", self.missed.join(", "));
        Ok(())
    }
}
