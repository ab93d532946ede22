//! The latencies and the errors of a load.

use std::ops::Range;
use std::time::Duration;

use raft_server_client::Error;
use raft_server_client::load::Latencies;

use super::plan::Plan;

/// Requests that were not sent are recorded in at most so many groups.
const UNSENT_GROUPS_MAX: u64 = 10_000;

/// What has become of the requests of a load.
#[derive(Clone, Debug, Default)]
pub(super) struct Measurements {
    pub(super) writes: Latencies,
    pub(super) reads: Latencies,
    pub(super) succeeded: u64,
    pub(super) errors: u64,
    pub(super) first_error: Option<String>,
    /// Requests that were due while all clients waited for responses, until the load ended.
    pub(super) unsent: u64,
    /// From the start to the last response.
    pub(super) elapsed: Duration,
}

impl Measurements {
    pub(super) fn record(&mut self, is_read: bool, latency: Duration, error: Option<&Error>) {
        if is_read { &mut self.reads } else { &mut self.writes }.record(latency, 1);
        match error {
            None => self.succeeded += 1,
            Some(error) => {
                self.errors += 1;
                self.first_error.get_or_insert_with(|| error.to_string());
            }
        }
    }

    /// Records requests that were never sent with the time that they had waited at `end`. Without them a cluster
    /// that stalls towards the end would have only one slow request for each client.
    pub(super) fn record_unsent(&mut self, plan: &Plan, requests: Range<u64>, end: Duration) {
        let count = requests.end.saturating_sub(requests.start);
        self.unsent += count;
        let step = count.div_ceil(UNSENT_GROUPS_MAX);
        let mut first = requests.start;
        while first < requests.end {
            let next = requests.end.min(first + step);
            let waited = end.saturating_sub(plan.rate.due_at(first).unwrap_or(end));
            let reads = plan.reads_among(next) - plan.reads_among(first);
            self.reads.record(waited, reads);
            self.writes.record(waited, next - first - reads);
            first = next;
        }
    }

    /// Successful requests a second.
    pub(super) fn throughput(&self) -> f64 {
        self.succeeded as f64 / self.elapsed.as_secs_f64().max(0.001)
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::LoadSize;
    use super::*;

    #[test]
    fn requests_that_were_not_sent_count_with_the_time_that_they_have_waited() {
        let end = Duration::from_secs(60);
        let plan = Plan { reads_percent: 25, ..Plan::check(LoadSize::M, end) };
        let mut measured = Measurements::default();
        measured.record_unsent(&plan, 20_000..60_000, end);
        let counts = (measured.unsent, measured.reads.count(), measured.writes.count());
        assert_eq!(counts, (40_000, 10_000, 30_000));
        assert_eq!(measured.writes.slowest().as_secs(), 40);
        assert_eq!(measured.writes.percentile(51.0).as_secs(), 20);
    }
}
