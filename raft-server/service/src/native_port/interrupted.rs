//! Ranges that take longer than one request.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use raft_server_protocol::commands::RangeRequest;
use raft_server_store::LongRange;

/// Interrupted ranges that are kept, each with at most a page of keys. The oldest is dropped beyond, and begins again.
const RANGES_MAX: usize = 64;

/// How far ranges are read that name a revision: what it contains never changes, so that the next equal
/// request continues there.
#[derive(Debug, Default)]
pub(super) struct InterruptedRanges(Mutex<VecDeque<(RangeRequest, LongRange)>>);

impl InterruptedRanges {
    pub(super) fn keep(&self, request: RangeRequest, range: LongRange) {
        let mut ranges = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ranges.len() == RANGES_MAX {
            ranges.pop_front();
        }
        ranges.push_back((request, range));
    }

    pub(super) fn take(&self, request: &RangeRequest) -> Option<LongRange> {
        let mut ranges = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = ranges.iter().position(|(kept, _)| kept == request)?;
        ranges.remove(place).map(|(_, range)| range)
    }
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::commands::{KeyRange, Revision};

    use super::*;

    #[test]
    fn only_an_equal_request_continues_a_range() {
        let request = |revision| RangeRequest {
            revision: Some(Revision(revision)),
            ..RangeRequest::new(KeyRange::all())
        };
        let ranges = InterruptedRanges::default();
        for revision in 0..=RANGES_MAX as u64 {
            ranges.keep(request(revision), LongRange::new(request(revision)));
        }
        assert!(ranges.take(&request(0)).is_none(), "the oldest is dropped");
        assert!(ranges.take(&RangeRequest::new(KeyRange::all())).is_none());
        assert!(ranges.take(&request(1)).is_some());
        assert!(ranges.take(&request(1)).is_none(), "it continues once");
    }
}
