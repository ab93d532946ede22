//! Counts the whole spans within a range.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use crate::error::ReadError;
use crate::etcd_types::Interval;
use crate::etcd_types::store::change::Kind;
use crate::storage::{Database, Hold, Tally};

/// So many changes are read for a count in any case.
const CHANGES_MIN: u64 = 20_000;

/// The number of keys from `from`, included, to `to`, excluded.
#[derive(Debug)]
pub(crate) struct Counted {
    pub(crate) from: Bytes,
    pub(crate) to: Option<Bytes>,
    pub(crate) keys: u64,
}

impl Database {
    /// The tally that is nearest to a revision, and a hold for the changes between them.
    pub(super) fn tally_for(&self, revision: Revision) -> Option<(Arc<Tally>, Hold)> {
        self.tables().indexed_after.filter(|after| *after <= revision)?;
        let tally = self.tallies().nearest(revision)?;
        let hold = self.holds().hold(tally.revision.min(revision))?;
        Some((tally, hold))
    }

    /// Counts most of a range at a revision that the caller holds. `None` if the index does not help.
    pub(crate) fn count_within(
        &self,
        range: &Interval,
        revision: Revision,
    ) -> Result<Option<Counted>, ReadError> {
        let Some((tally, _hold)) = self.tally_for(revision) else { return Ok(None) };
        let (after, up_to) = (tally.revision.min(revision), tally.revision.max(revision));
        let end = range.end.as_ref().map(|end| tally.place_of(end));
        let first = tally.next(tally.place_of(&range.start));
        let Some(first) = first.filter(|first| end.is_none_or(|end| *first < end)) else {
            return Ok(None);
        };
        let spans = Interval {
            start: tally.start(first).clone(),
            end: end.map(|end| tally.start(end).clone()),
        };
        // Until the index has caught up after a start, the keys may be less work than the changes.
        let keys = tally.keys_before(end) - tally.keys_before(Some(first));
        let (mut added, mut changes_left) = (0, keys.max(CHANGES_MIN));
        let reached = self.visit_changes(after, up_to, |_, change| {
            if spans.contains(&change.key) {
                added += match change.kind() {
                    Kind::Created => 1,
                    Kind::Updated => 0,
                    Kind::Deleted => -1,
                };
            }
            changes_left = changes_left.saturating_sub(1);
            Ok(if changes_left > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        if reached < up_to {
            return Ok(None);
        }
        let keys = keys.checked_add_signed(if tally.revision < revision { added } else { -added });
        Ok(keys.map(|keys| Counted { from: spans.start, to: spans.end, keys }))
    }
}
