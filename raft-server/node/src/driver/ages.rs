//! How long requests have waited.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{RequestId, Timestamp};

use crate::prefetch::prefetch;

/// The requests of one step share their age, so that an age costs nothing for each request.
const STEPS: u32 = 20;
/// A command of this size may take longer by its time on a narrow link. Its caller would repeat it otherwise, and each
/// copy would wait behind the one before.
const LARGE_BYTES_MIN: usize = 64 << 10;
/// An eighth of 1 Mbit/s: a command may be forwarded, and then share the link of the leader with its other copies.
const BYTES_PER_MILLISECOND_MIN: u64 = 16;

/// The ages of requests, whose ids ascend. A request is old after `time_max`, or a step earlier.
#[derive(Debug)]
pub(crate) struct Ages {
    pub(super) time_max: Duration,
    /// When each step began, and the first id in it.
    steps: VecDeque<(Timestamp, RequestId)>,
    /// Whether large commands get more time.
    extends_large: bool,
    /// The first end of the old requests that have more time.
    extended_to: Option<Timestamp>,
}

impl Ages {
    pub(crate) const fn new(time_max: Duration) -> Self {
        Self { time_max, steps: VecDeque::new(), extends_large: false, extended_to: None }
    }

    /// As [`new`](Self::new), with more time for large commands.
    pub(crate) fn extending_large(time_max: Duration) -> Self {
        Self { extends_large: true, ..Self::new(time_max) }
    }

    pub(super) fn prefetch(&self) {
        if let Some(first) = self.steps.front() {
            prefetch(first);
        }
    }

    /// A request arrives.
    pub(super) fn on_request(&mut self, id: RequestId, now: Timestamp) {
        let step = self.time_max / STEPS;
        if self.steps.back().is_none_or(|&(began, _)| now >= began.after(step)) {
            self.steps.push_back((now, id));
        }
    }

    /// When a command of this length ends that arrives now, if it gets more time.
    pub(super) fn extended_end(&self, bytes: usize, now: Timestamp) -> Option<Timestamp> {
        let extension = || Duration::from_millis(bytes as u64 / BYTES_PER_MILLISECOND_MIN);
        (self.extends_large && bytes >= LARGE_BYTES_MIN)
            .then(|| now.after(self.time_max).after(extension()))
    }

    /// Whether an old request with this extended end still has time. If so, it is old again at that end.
    pub(super) fn keeps(&mut self, end: Option<Timestamp>, now: Timestamp) -> bool {
        let end = end.filter(|&end| now < end);
        self.extended_to = self.extended_to.into_iter().chain(end).min();
        end.is_some()
    }

    /// Frees the steps if their requests have all ended.
    pub(super) fn shrink(&mut self, have_all_ended: bool) {
        if have_all_ended {
            self.steps = VecDeque::new();
        }
    }

    /// When the next requests are old.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let usual = self.steps.front().map(|&(began, _)| began.after(self.time_max));
        usual.into_iter().chain(self.extended_to).min()
    }

    /// Whether requests are old now: those before the returned id, or all if there is none.
    pub(super) fn take_old(&mut self, now: Timestamp) -> Option<Option<RequestId>> {
        let time_max = self.time_max;
        let old = self.steps.partition_point(|&(began, _)| began.after(time_max) <= now);
        if old == 0 && self.extended_to.is_none_or(|end| now < end) {
            return None;
        }
        self.extended_to = None;
        self.steps.drain(..old);
        Some(self.steps.front().map(|&(_, first)| first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp(millis * 1_000_000)
    }

    #[test]
    fn requests_are_old_after_their_time_or_a_step_earlier() {
        let mut ages = Ages::new(Duration::from_millis(2_000));
        assert_eq!((ages.deadline(), ages.take_old(at(9_999))), (None, None));
        for (id, millis) in [(1, 0), (2, 99), (3, 100), (4, 450)] {
            ages.on_request(RequestId(id), at(millis));
        }
        assert_eq!(ages.deadline(), Some(at(2_000)));
        assert_eq!(ages.take_old(at(1_999)), None);
        assert_eq!(ages.take_old(at(2_000)), Some(Some(RequestId(3))));
        assert_eq!(ages.take_old(at(2_099)), None);
        assert_eq!(ages.take_old(at(3_000)), Some(None), "all that are left");
        assert_eq!(ages.deadline(), None);
    }
}
