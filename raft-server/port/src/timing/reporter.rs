//! Times requests, and chooses those that are reported.

use std::future::poll_fn;
use std::num::NonZeroU64;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use raft_server_node::NodeHandle;
use tokio::sync::mpsc;

use super::report::{RequestReport, StageTime, time_of_day};
use super::stages::{Stages, as_current};
use super::trace_parent::TraceParent;

/// The reports that may wait for their reader. Further ones are lost.
const REPORTS_MAX: usize = 1024;
/// The bytes of a key that a report has.
const KEY_BYTES_MAX: usize = 100;

/// Reports the requests of a node that are slow or are traced. A reader that is slow never delays a request.
#[derive(Debug)]
pub struct RequestReporter {
    slow_time: Option<Duration>,
    traces_one_in: Option<NonZeroU64>,
    reports: mpsc::Sender<RequestReport>,
    requests: AtomicU64,
    slow_requests: AtomicU64,
    slow_reports_lost: AtomicU64,
}

/// What a port knows of a request when it arrives.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct TimedRequest<'a> {
    /// The request's name in reports.
    pub method: &'static str,
    /// Called only for a report.
    pub client: &'a (dyn Fn() -> String + Sync),
    /// The caller's trace context.
    pub parent: Option<TraceParent>,
}

/// A request in progress. It ends when this is dropped: the slowest requests are those that their clients give up.
struct Timed<'a> {
    reporter: &'a RequestReporter,
    node: &'a NodeHandle,
    request: TimedRequest<'a>,
    stages: Option<Box<Stages>>,
}

impl RequestReporter {
    /// A request is slow from `slow_time` on. With `traces_one_in`, one of so many requests is traced, and also each
    /// one that is slow or whose client traces it.
    #[must_use]
    pub fn new(
        slow_time: Option<Duration>,
        traces_one_in: Option<NonZeroU64>,
    ) -> (Self, mpsc::Receiver<RequestReport>) {
        let (reports, receiver) = mpsc::channel(REPORTS_MAX);
        let (requests, slow_requests, slow_reports_lost) = Default::default();
        (
            Self { slow_time, traces_one_in, reports, requests, slow_requests, slow_reports_lost },
            receiver,
        )
    }

    /// The number of slow requests so far, including those whose report was lost.
    #[must_use]
    pub fn slow_requests(&self) -> u64 {
        self.slow_requests.load(Ordering::Relaxed)
    }

    /// The number of those whose report was lost.
    #[must_use]
    pub fn slow_reports_lost(&self) -> u64 {
        self.slow_reports_lost.load(Ordering::Relaxed)
    }

    /// Whether any request is traced.
    #[must_use]
    pub const fn traces(&self) -> bool {
        self.traces_one_in.is_some()
    }

    /// Whether a request that ends now has to be timed.
    pub fn may_report(&self, began: Instant) -> bool {
        self.traces() || self.slow_time.is_some_and(|slow_time| began.elapsed() >= slow_time)
    }

    fn is_traced(&self, is_slow: bool, parent: Option<TraceParent>) -> bool {
        let Some(one_in) = self.traces_one_in else { return false };
        let has_turn = || self.requests.fetch_add(1, Ordering::Relaxed) % one_in == 0;
        is_slow || parent.map_or_else(has_turn, |parent| parent.is_sampled)
    }
}

/// Serves a request, and times it if there is a reporter. `failure` tells why a response is no result.
///
/// The future is made here: as an argument it would take its space twice.
pub async fn timed<F: Future>(
    reporter: Option<(&RequestReporter, TimedRequest<'_>)>,
    node: &NodeHandle,
    serve: impl FnOnce() -> F,
    failure: impl FnOnce(&F::Output) -> Option<String>,
) -> F::Output {
    let mut served = pin!(serve());
    let Some((reporter, request)) = reporter else { return served.await };
    let mut timed =
        Timed { reporter, node, request, stages: Some(Stages::new(Instant::now()).into()) };
    let output = poll_fn(|cx| as_current(&mut timed.stages, || served.as_mut().poll(cx))).await;
    timed.end(|| failure(&output));
    output
}

impl Timed<'_> {
    fn end(&mut self, failure: impl FnOnce() -> Option<String>) {
        let Some(stages) = self.stages.take() else { return };
        let (Self { reporter, request, .. }, ended) = (&*self, Instant::now());
        let time = ended.saturating_duration_since(stages.began());
        let is_slow = reporter.slow_time.is_some_and(|slow_time| time >= slow_time);
        if is_slow {
            reporter.slow_requests.fetch_add(1, Ordering::Relaxed);
        }
        let is_traced = reporter.is_traced(is_slow, request.parent);
        if !is_slow && !is_traced {
            return;
        }
        let Ok(place) = reporter.reports.try_reserve() else {
            reporter.slow_reports_lost.fetch_add(u64::from(is_slow), Ordering::Relaxed);
            return;
        };
        let entry = stages.entry.map(|index| self.node.entry_times(index)).unwrap_or_default();
        let stage = |(stage, began, ended): (_, _, Instant)| StageTime {
            stage,
            time: ended.saturating_duration_since(began),
        };
        let written = entry.durable.unwrap_or(ended);
        place.send(RequestReport {
            method: request.method,
            client: (request.client)(),
            key: stages.key.as_ref().map(|key| key[..key.len().min(KEY_BYTES_MAX)].to_vec()),
            failure: failure(),
            entry: stages.entry,
            began: time_of_day(stages.began()),
            time,
            stages: stages.intervals(entry, ended).into_iter().map(stage).collect(),
            log_write: entry.appended.map(|appended| written.saturating_duration_since(appended)),
            is_slow,
            is_traced,
            parent: request.parent,
        });
    }
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        self.end(|| Some("the client has cancelled it, or its connection has ended".to_owned()));
    }
}
