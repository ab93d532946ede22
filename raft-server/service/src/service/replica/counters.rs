//! What the services count for their metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft_server_port::budgets::Budget;
use raft_server_store::etcd_types::Code;

use super::call_counts::{CODES, MethodCounters};

/// The time after which etcd, too, takes a read index for slow.
const SLOW_BARRIER_TIME: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Counters {
    /// Without a bound. Each watch has a share of the first, and each stream one of the second.
    pub(crate) watches: Arc<Budget>,
    pub(crate) watch_streams: Arc<Budget>,
    pub(crate) reads: AtomicU64,
    pub(crate) events_sent: AtomicU64,
    pub(crate) leases_expired: AtomicU64,
    pub(crate) slow_barriers: AtomicU64,
    pub(crate) failed_barriers: AtomicU64,
    pub(crate) health_successes: AtomicU64,
    pub(crate) health_failures: AtomicU64,
    pub(crate) promotions: AtomicU64,
    pub(crate) failed_promotions: AtomicU64,
    /// By the numbers of their codes.
    pub(crate) requests: [AtomicU64; CODES],
    /// Empty without a port for etcd's API.
    pub(crate) methods: OnceLock<Vec<Arc<MethodCounters>>>,
}

/// A request in progress. It counts as cancelled if its client leaves before the code is set.
#[derive(Debug)]
pub(crate) struct CountedRequest<'a> {
    counters: &'a Counters,
    code: Code,
}

impl Counters {
    pub(crate) fn new() -> Self {
        let [watches, watch_streams] = [usize::MAX; 2].map(Budget::new);
        let (reads, events_sent, leases_expired, requests, methods) = Default::default();
        let (slow_barriers, failed_barriers, health_successes, health_failures) =
            Default::default();
        Self {
            watches,
            watch_streams,
            reads,
            events_sent,
            leases_expired,
            slow_barriers,
            failed_barriers,
            health_successes,
            health_failures,
            promotions: AtomicU64::new(0),
            failed_promotions: AtomicU64::new(0),
            requests,
            methods,
        }
    }

    pub(crate) fn add_barrier(&self, time: Duration, has_passed: bool) {
        if time >= SLOW_BARRIER_TIME {
            self.slow_barriers.fetch_add(1, Ordering::Relaxed);
        }
        if !has_passed {
            self.failed_barriers.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_promotion(&self, has_succeeded: bool) {
        let count = if has_succeeded { &self.promotions } else { &self.failed_promotions };
        count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_events(&self, events: usize) {
        self.events_sent.fetch_add(events as u64, Ordering::Relaxed);
    }

    pub(crate) fn add_expired(&self, leases: usize) {
        self.leases_expired.fetch_add(leases as u64, Ordering::Relaxed);
    }
}

impl<'a> CountedRequest<'a> {
    pub(crate) const fn new(counters: &'a Counters) -> Self {
        Self { counters, code: Code::Cancelled }
    }

    /// Counts the request with the code of its response.
    pub(crate) fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CountedRequest<'_> {
    fn drop(&mut self) {
        self.counters.requests[self.code as usize].fetch_add(1, Ordering::Relaxed);
    }
}
