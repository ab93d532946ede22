//! Finds long stretches of deleted keys in the counted index, so that a scan need not step over each of them.
//!
//! Locks and queues leave such stretches until the next compaction.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use crate::error::ReadError;
use crate::etcd_types::Interval;
use crate::etcd_types::store::change::Kind;
use crate::storage::{Database, Versions};

/// So many deleted keys in a row cost about as much as a use of the index.
pub(super) const DELETED_KEYS_MAX: u64 = if cfg!(test) { 2 } else { 512 };
/// An index that is more changes away from the revision is not used.
const CHANGES_MAX: u64 = 20_000;
/// The search ends after so many spans with keys. A scan that gets there has taken long anyway.
const FILLED_SPANS_MAX: usize = 4096;

/// Moves a scan from key to key, and across gaps once it has met many deleted keys.
pub(super) struct GapSkipper<'a> {
    database: &'a Database,
    end: Option<&'a [u8]>,
    revision: Revision,
    deleted_keys: u64,
    /// Those that the scan has not passed; `None` until they are needed.
    gaps: Option<VecDeque<Interval>>,
}

impl<'a> GapSkipper<'a> {
    pub(super) const fn new(
        database: &'a Database,
        end: Option<&'a [u8]>,
        revision: Revision,
    ) -> Self {
        Self { database, end, revision, deleted_keys: 0, gaps: None }
    }

    /// Leaves a key, which may exist at the revision. Returns false if it is known that no further key does.
    pub(super) fn next_key(
        &mut self,
        versions: &mut Versions<'_>,
        exists: bool,
    ) -> Result<bool, ReadError> {
        versions.next_key();
        self.deleted_keys = if exists { 0 } else { self.deleted_keys + 1 };
        if exists || self.gaps.is_none() && self.deleted_keys < DELETED_KEYS_MAX {
            return Ok(true);
        }
        let Some(next) = versions.get()? else { return Ok(false) };
        let gaps = match &mut self.gaps {
            Some(gaps) => gaps,
            none => none.insert(self.database.gaps(next.key, self.end, self.revision)?.into()),
        };
        while gaps.front().is_some_and(|gap| gap.end.as_ref().is_some_and(|end| end <= next.key)) {
            gaps.pop_front();
        }
        if let Some(gap) = gaps.front().filter(|gap| gap.contains(next.key)) {
            let Some(end) = &gap.end else { return Ok(false) };
            versions.seek(end);
        }
        Ok(true)
    }
}

impl Database {
    /// Intervals above `after` and up to `end` that have no key at a revision, ascending. It may find none of them.
    pub(crate) fn gaps(
        &self,
        after: &[u8],
        end: Option<&[u8]>,
        revision: Revision,
    ) -> Result<Vec<Interval>, ReadError> {
        let Some((tally, _hold)) = self.tally_for(revision) else { return Ok(Vec::new()) };
        let (from, up_to) = (tally.revision.min(revision), tally.revision.max(revision));
        if up_to.get() - from.get() > CHANGES_MAX {
            return Ok(Vec::new());
        }
        let sign: i64 = if tally.revision < revision { 1 } else { -1 };
        let (mut added, mut changes) = (BTreeMap::<_, i64>::new(), 0);
        let reached = self.visit_changes(from, up_to, |_, change| {
            *added.entry(tally.place_of(&change.key)).or_default() += match change.kind() {
                Kind::Created => sign,
                Kind::Updated => 0,
                Kind::Deleted => -sign,
            };
            changes += 1;
            Ok(if changes < CHANGES_MAX {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        })?;
        if reached < up_to {
            return Ok(Vec::new());
        }
        let (mut filled, mut gaps, mut start) = (0, Vec::new(), None::<&Bytes>);
        let places =
            std::iter::successors(Some(tally.place_of(after)), |it| tally.next(*it)).skip(1);
        for place in places.take_while(|it| end.is_none_or(|end| tally.start(*it) < end)) {
            if i64::from(tally.span(place).keys) + added.get(&place).unwrap_or(&0) == 0 {
                start.get_or_insert_with(|| tally.start(place));
                continue;
            }
            if let Some(start) = start.take() {
                gaps.push(Interval { start: start.clone(), end: Some(tally.start(place).clone()) });
            }
            filled += 1;
            if filled == FILLED_SPANS_MAX {
                break;
            }
        }
        gaps.extend(
            start.map(|it| Interval { start: it.clone(), end: end.map(Bytes::copy_from_slice) }),
        );
        Ok(gaps)
    }
}
