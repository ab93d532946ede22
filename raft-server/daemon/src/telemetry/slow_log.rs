//! Slow requests in the log: the first one at once, then the slowest of each second.

use std::time::Duration;

use raft_server_service::timing::{RequestReport, Stage};
use tokio::time::Instant;

/// The shortest time between two lines.
const INTERVAL: Duration = Duration::from_secs(1);
/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::slow_requests";

/// The slow requests that have no line yet.
#[derive(Debug, Default)]
pub(super) struct SlowLog {
    slowest: Option<RequestReport>,
    last_line: Option<Instant>,
    /// The requests that were added since.
    added: u64,
    /// The number of lost reports at that time.
    lost: u64,
}

impl SlowLog {
    pub(super) fn add(&mut self, report: RequestReport) {
        self.added += 1;
        if self.slowest.as_ref().is_none_or(|slowest| slowest.time < report.time) {
            self.slowest = Some(report);
        }
    }

    /// When the next line is due, if a request waits for one.
    pub(super) fn due(&self) -> Option<Instant> {
        self.slowest.as_ref()?;
        Some(self.last_line.map_or_else(Instant::now, |last| last + INTERVAL))
    }

    /// `lost` is the number of slow requests so far that could not be added.
    pub(super) fn write_if_due(&mut self, lost: u64) {
        let is_due = self.due().is_some_and(|due| due <= Instant::now());
        let Some(report) = self.slowest.take_if(|_| is_due) else { return };
        write(&report, self.added - 1 + lost.saturating_sub(self.lost));
        *self = Self { slowest: None, last_line: Some(Instant::now()), added: 0, lost };
    }
}

fn write(report: &RequestReport, suppressed: u64) {
    let total = |stage| {
        let times = report.stages.iter().filter(|it| it.stage == stage);
        times.map(|it| it.time).reduce(Duration::saturating_add)
    };
    let of = |stage| total(stage).map(millis);
    let longest = report.stages.iter().map(|it| it.stage).max_by_key(|stage| total(*stage));
    tracing::warn!(
        target: TARGET,
        total_ms = millis(report.time),
        admit_ms = of(Stage::Admit),
        read_index_ms = of(Stage::ReadIndex),
        read_ms = of(Stage::Read),
        replicate_ms = of(Stage::Replicate),
        append_ms = of(Stage::Append),
        commit_ms = of(Stage::Commit),
        apply_ms = of(Stage::Apply),
        respond_ms = of(Stage::Respond),
        log_write_ms = report.log_write.map(millis),
        index = report.entry.map(|index| index.get()),
        client = report.client,
        key = report.key.as_ref().map(|key| String::from_utf8_lossy(key).into_owned()),
        failure = report.failure,
        suppressed,
        // Alerts for etcd search for these words.
        kind = "request stats",
        "slow {}, mostly in {}",
        report.method,
        longest.map_or("", Stage::name),
    );
}

/// With one decimal.
fn millis(time: Duration) -> f64 {
    (time.as_secs_f64() * 10_000.0).round() / 10.0
}
