//! Passes the reports about requests to the log and to the collector of traces.

use std::sync::Arc;

use raft_core::Identity;
use raft_server_node::NodeHandle;
use raft_server_operations::config::{RequestSettings, TraceSettings};
use raft_server_service::service::{ServiceOptions, Services};
use raft_server_service::timing::{RequestReport, RequestReporter};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::collector;
use super::slow_log::SlowLog;

/// The traces that may wait for the collector. Further ones are lost.
const TRACES_MAX: usize = 1024;

/// The reports about the requests of a node.
#[derive(Debug)]
pub(crate) struct RequestReports {
    reporter: Arc<RequestReporter>,
    reports: mpsc::Receiver<RequestReport>,
    traces: Option<TraceSettings>,
    logs_keys: bool,
}

impl RequestReports {
    /// Makes the ports with these options report their requests, if the settings need any report.
    pub(crate) fn of(settings: &RequestSettings, options: &mut ServiceOptions) -> Self {
        let RequestSettings { slow_time, logs_keys, traces } = settings.clone();
        let (reporter, reports) =
            RequestReporter::new(slow_time, traces.as_ref().map(|it| it.one_in));
        let reporter = Arc::new(reporter);
        options.reporter = (slow_time.is_some() || traces.is_some()).then(|| Arc::clone(&reporter));
        options.logs_keys = logs_keys;
        Self { reporter, reports, traces, logs_keys }
    }

    /// Serves the reports in a task, until the node stops.
    pub(crate) fn serve(mut self, services: Services, node: NodeHandle, identity: Identity) {
        let (traced, waiting) = mpsc::channel(TRACES_MAX);
        let traces = self.traces.take();
        let export = async move {
            if let Some(traces) = traces {
                collector::export(&traces.endpoint, waiting, &services, identity).await;
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                _ = node.stopped() => {}
                _ = async { tokio::join!(self.distribute(traced), export) } => {}
            }
        });
    }

    async fn distribute(mut self, traced: mpsc::Sender<RequestReport>) {
        let mut slow = SlowLog::default();
        loop {
            let due = slow.due();
            tokio::select! {
                biased;
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                report = self.reports.recv() => {
                    let Some(mut report) = report else { return };
                    if !self.logs_keys {
                        report.key = None;
                    }
                    if report.is_traced && let Ok(place) = traced.try_reserve() {
                        place.send(report.clone());
                    }
                    if report.is_slow {
                        slow.add(report);
                    }
                }
            }
            slow.write_if_due(self.reporter.slow_reports_lost());
        }
    }
}
