//! The calls of each method of etcd's API, counted as the metrics of gRPC count them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use raft_server_node::{DurationHistogram, DurationRecorder, LongDurations};
use raft_server_store::etcd_types::Code;
use tokio::time::Instant;

pub(super) const CODES: usize = Code::Unauthenticated as usize + 1;

/// What was counted of one method, in gRPC and in JSON together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct MethodStatus {
    /// Its path in gRPC: `/SERVICE/METHOD`.
    pub path: &'static str,
    /// Calls that have begun.
    pub started: u64,
    /// Calls that have ended, for each code in the order of their numbers.
    pub handled: Vec<(Code, u64)>,
    /// How long these took.
    pub times: (DurationHistogram, LongDurations),
    /// Bytes of requests.
    pub received_bytes: u64,
    /// Bytes of responses.
    pub sent_bytes: u64,
    /// Requests that were read.
    pub received_messages: u64,
    /// Responses, if the method streams them. Each call of another method that succeeds has one.
    pub streamed_messages: u64,
}

/// The counters of one method.
#[derive(Debug, Default)]
pub(crate) struct MethodCounters {
    path: &'static str,
    started: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    received_messages: AtomicU64,
    streamed_messages: AtomicU64,
    handled: [AtomicU64; CODES],
    times: DurationRecorder,
}

/// A call in progress. It counts as cancelled if its client leaves before the code is set.
#[derive(Debug)]
pub(crate) struct CountedCall {
    method: Arc<MethodCounters>,
    began: Instant,
    code: Code,
}

impl MethodCounters {
    pub(crate) fn new(path: &'static str) -> Arc<Self> {
        Arc::new(Self { path, ..Self::default() })
    }

    pub(crate) fn begin(self: &Arc<Self>) -> CountedCall {
        self.started.fetch_add(1, Relaxed);
        CountedCall { method: Arc::clone(self), began: Instant::now(), code: Code::Cancelled }
    }

    /// Counts one request of this length.
    pub(crate) fn add_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Relaxed);
        self.received_messages.fetch_add(1, Relaxed);
    }

    pub(crate) fn add_streamed(&self, messages: u64) {
        self.streamed_messages.fetch_add(messages, Relaxed);
    }

    pub(crate) fn status(&self) -> MethodStatus {
        // First, so that no more calls have ended than begun.
        let handled = (0..).map(Code::from).zip(self.handled.iter().map(|it| it.load(Relaxed)));
        MethodStatus {
            handled: handled.collect(),
            path: self.path,
            started: self.started.load(Relaxed),
            times: self.times.values(),
            received_bytes: self.received_bytes.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
            received_messages: self.received_messages.load(Relaxed),
            streamed_messages: self.streamed_messages.load(Relaxed),
        }
    }
}

impl CountedCall {
    pub(crate) fn add_sent(&self, bytes: usize) {
        self.method.sent_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Counts the call with the code of its end.
    pub(crate) fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        self.method.handled[self.code as usize].fetch_add(1, Relaxed);
        self.method.times.record(self.began.elapsed());
    }
}
