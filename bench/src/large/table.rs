//! The table of the steps.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bench_kit::report::Report;
use bench_kit::{Figures, Traffic, row};

/// The bounds of the writes beside a step.
const P99_MS_MAX: f64 = 100.0;
const LONGEST_MS_MAX: f64 = 1_000.0;
/// The longest write while a leader fails: an election included.
const FAILOVER_MS_MAX: f64 = 5_000.0;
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
    report: Report,
    background: Option<Traffic>,
    only: Vec<String>,
    missed: Vec<&'static str>,
}

impl Table {
    pub(crate) fn new(background: Traffic, only: Vec<String>) -> Self {
        let mut report = Report::default();
        report.table("Operations on a large store, and the writes beside them");
        Self { report, background: Some(background), only, missed: Vec::new() }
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
        let Some(background) = self.background.as_ref().filter(|_| self.has(name)) else { return };
        tokio::time::sleep(PAUSE).await;
        background.begin();
        let begun = Instant::now();
        let outcome = match tokio::time::timeout(PATIENCE * bounds.time, work).await {
            Ok(outcome) => outcome,
            Err(_) => Err(anyhow::anyhow!("it does not end")),
        };
        let (took, writes) = (begun.elapsed(), background.figures());
        let longest_max = if bounds.fails_over { FAILOVER_MS_MAX } else { LONGEST_MS_MAX };
        let (verdict, remark) = match outcome {
            Err(error) => ("failed", format!("{error:#}")),
            Ok(remark) if writes.longest_ms > longest_max => ("a write waits too long", remark),
            Ok(remark) if writes.p99_ms > P99_MS_MAX && !bounds.fails_over => {
                ("writes are slow", remark)
            }
            Ok(remark) if took > bounds.time => ("it takes too long", remark),
            Ok(remark) => ("ok", remark),
        };
        if verdict != "ok" {
            self.missed.push(name);
        }
        let remark = format!("{verdict}; {remark}");
        self.show(name, took, Some(bounds.time), &writes, remark.trim_end_matches("; "));
    }

    /// Ends the writes, and so the steps.
    pub(crate) fn stop_writes(&mut self) {
        self.background = None;
    }

    pub(crate) fn show(
        &mut self,
        name: &str,
        took: Duration,
        bound: Option<Duration>,
        writes: &Figures,
        result: &str,
    ) {
        self.report.row(row![
            "step" => name,
            "seconds" => took.as_secs_f64(),
            "at most" => bound.map(|bound| bound.as_secs()),
            "writes/s" => writes.per_second,
            "p99 ms" => writes.p99_ms,
            "longest ms" => writes.longest_ms,
            "result" => result,
        ]);
    }

    /// # Errors
    /// When a step has missed a bound.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.report.write("large", None)?;
        ensure!(self.missed.is_empty(), "missed: {}", self.missed.join(", "));
        Ok(())
    }
}
