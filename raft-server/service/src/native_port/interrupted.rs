//! Ranges that take longer than one request, and listings of several pages.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_server_protocol::commands::RangeRequest;
use raft_server_store::{ListedRevision, LongRange};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Ranges that are kept, each with at most a page of keys. The oldest is dropped beyond, and begins again.
const RANGES_MAX: usize = 64;
/// How long one is kept for the next request. Meanwhile no compaction frees the space of its revision.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// How far ranges are read that name a revision: what it contains never changes, so that the next request
/// continues there, even if the revision is compacted meanwhile.
#[derive(Debug, Default)]
pub(super) struct InterruptedRanges(Arc<Mutex<VecDeque<Kept>>>);

#[derive(Debug)]
struct Kept {
    request: RangeRequest,
    rest: Rest,
    /// Drops it when its time is over.
    _expiry: JoinSet<()>,
    id: u64,
}

#[derive(Debug)]
pub(super) enum Rest {
    /// An equal request continues it.
    OfPage(LongRange),
    /// So does one with another limit.
    OfListing(ListedRevision),
}

impl InterruptedRanges {
    pub(super) fn keep(&self, request: RangeRequest, rest: Rest) {
        let mut ranges = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ranges.len() == RANGES_MAX {
            ranges.pop_front();
        }
        let (id, all) = (ranges.back().map_or(0, |last| last.id + 1), Arc::downgrade(&self.0));
        let mut expiry = JoinSet::new();
        expiry.spawn(async move {
            sleep(IDLE_TIME_MAX).await;
            if let Some(all) = all.upgrade() {
                all.lock().unwrap_or_else(PoisonError::into_inner).retain(|kept| kept.id != id);
            }
        });
        ranges.push_back(Kept { request, rest, _expiry: expiry, id });
    }

    pub(super) fn take(&self, request: &RangeRequest) -> Option<LongRange> {
        let mut ranges = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let continues = |kept: &Kept| match kept.rest {
            Rest::OfPage(_) => kept.request == *request,
            Rest::OfListing(_) => {
                (&kept.request.range, kept.request.revision) == (&request.range, request.revision)
            }
        };
        let place = ranges.iter().position(continues)?;
        Some(match ranges.remove(place)?.rest {
            Rest::OfPage(range) => range,
            Rest::OfListing(revision) => LongRange::next_page(request.clone(), revision),
        })
    }
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::commands::{KeyRange, Revision};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_equal_request_continues_a_range() {
        let request = |revision| RangeRequest {
            revision: Some(Revision(revision)),
            ..RangeRequest::new(KeyRange::all())
        };
        let ranges = InterruptedRanges::default();
        for revision in 0..=RANGES_MAX as u64 {
            ranges.keep(request(revision), Rest::OfPage(LongRange::new(request(revision))));
        }
        assert!(ranges.take(&request(0)).is_none(), "the oldest is dropped");
        assert!(ranges.take(&RangeRequest::new(KeyRange::all())).is_none());
        assert!(ranges.take(&request(1)).is_some());
        assert!(ranges.take(&request(1)).is_none(), "it continues once");
        tokio::task::yield_now().await;
        tokio::time::advance(2 * IDLE_TIME_MAX).await;
        tokio::task::yield_now().await;
        assert!(ranges.take(&request(2)).is_none(), "its revision is not held for ever");
    }
}
