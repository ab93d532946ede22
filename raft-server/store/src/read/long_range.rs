//! Ranges that take long, read in turns.
//!
//! Between two turns other reads get their turn, and a read whose caller is gone ends. What a revision
//! contains never changes, so a read of it can continue at any time where it was interrupted.

use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{
    KeyRange, Projection, QueryResult, QueryResultBody, RangeRequest, RangeResult, Revision,
    StoreRefusal,
};

use super::reader::{self, KvReader};
use super::view::{Collector, RangeVisitor, View};
use super::work::Work;
use crate::error::{OperationError, ReadError};
use crate::format::layout::State;
use crate::storage::holds::Hold;

/// A range that is read in part.
#[derive(Debug)]
#[doc(hidden)]
pub struct LongRange {
    /// Its revision is `None` for the newest one at the first turn.
    request: RangeRequest,
    revision: Option<Revision>,
    /// The lowest key that is not yet read.
    position: Bytes,
    /// The result for the keys before it.
    collector: Box<Collector<'static>>,
    /// The keys before it, deleted ones included.
    passed: u64,
    /// Keeps the revision readable from the first turn on, even if it is compacted.
    hold: Option<Hold>,
}

/// How far a range is read.
#[derive(Debug)]
#[doc(hidden)]
pub enum RangeTurn {
    /// With the hold of its revision, if the bounds of a response have cut it short.
    Ended(QueryResult, Option<ListedRevision>),
    Interrupted(LongRange),
}

/// Keeps the revision of a listing readable for its next page. It does not keep the store open.
#[derive(Debug)]
#[doc(hidden)]
pub struct ListedRevision(Hold);

impl LongRange {
    /// The next page of a listing. The request names the revision that is held.
    pub fn next_page(request: RangeRequest, ListedRevision(hold): ListedRevision) -> Self {
        Self { hold: Some(hold), ..Self::new(request) }
    }

    pub fn new(request: RangeRequest) -> Self {
        let position = request.range.start().clone();
        let revision = request.revision;
        let collector = Box::new(Collector::new(&request, None));
        Self { request, revision, position, collector, passed: 0, hold: None }
    }

    pub const fn has_begun(&self) -> bool {
        self.passed > 0
    }

    /// How far the range is read.
    pub fn progress(&self) -> String {
        let count = self.collector.count();
        let deleted = self.passed.saturating_sub(count);
        match self.request.projection {
            Projection::CountOnly => {
                format!("{count} keys are counted, and {deleted} deleted ones skipped")
            }
            Projection::KeysAndValues | Projection::KeysOnly => {
                format!("{count} keys are read, and {deleted} deleted ones skipped")
            }
        }
    }
}

impl KvReader {
    /// Continues a range until it ends or the work is done.
    ///
    /// # Errors
    /// When the database fails.
    #[doc(hidden)]
    pub fn range_turn(&self, mut range: LongRange, work: &Work) -> Result<RangeTurn, ReadError> {
        let database = self.database();
        let snapshot = database.db().snapshot();
        let state = database.state(Some(&snapshot))?;
        if is_count_of_all(&range.request) {
            let result = RangeResult { count: Some(state.keys), ..RangeResult::default() };
            let body = QueryResultBody::Range(result);
            return Ok(RangeTurn::Ended(QueryResult { revision: state.revision, body }, None));
        }
        let revision = *range.revision.get_or_insert(state.revision);
        // A restore replaces the database.
        if range.hold.as_ref().is_none_or(|hold| !database.holds().has(hold, revision)) {
            if let Err(refused) = state.check_revision(revision) {
                return Ok(range.refused(&state, refused));
            }
            range.hold = database.holds().hold(revision);
            if range.hold.is_none() {
                // It was compacted after the snapshot.
                return Ok(RangeTurn::Interrupted(range));
            }
        }
        let view = reader::view(&database, Some(&snapshot), state.compact_revision.min(revision));
        match range.read_on(&view, revision, work) {
            Ok(ControlFlow::Continue(())) => {
                let revision = range.request.revision.map_or(revision, |_| state.revision);
                let result = range.collector.finish();
                let is_cut = result.more
                    && range.request.limit.is_none_or(|it| it > result.kvs.len() as u64);
                let listed = range.hold.filter(|_| is_cut).map(ListedRevision);
                let body = QueryResultBody::Range(result);
                Ok(RangeTurn::Ended(QueryResult { revision, body }, listed))
            }
            Ok(ControlFlow::Break(())) => Ok(RangeTurn::Interrupted(range)),
            Err(OperationError::Refused(refused)) => Ok(range.refused(&state, refused)),
            Err(OperationError::Failed(error)) => Err(error),
        }
    }
}

impl LongRange {
    /// Passes keys to the collector. Returns `Break` if the work is done before the range ends.
    fn read_on(
        &mut self,
        view: &View<'_>,
        revision: Revision,
        work: &Work,
    ) -> Result<ControlFlow<()>, OperationError> {
        let end = self.request.range.end();
        if end.as_ref().is_some_and(|end| *end <= self.position) {
            return Ok(ControlFlow::Continue(()));
        }
        let end = end.as_deref();
        // Most ranges end in their first turn. The others must not replace what the cache contains.
        let mut versions =
            if self.passed == 0 { view.versions(end) } else { view.versions_once(end) };
        versions.seek(&self.position);
        let (mut keys, mut past_bytes) = (0, 0);
        while let Some(newest) = versions.get()? {
            // The first key is read in any case, so that each turn makes progress.
            if keys > 0 && !work.permits(keys, versions.bytes() + past_bytes) {
                self.passed += keys;
                self.position = Bytes::copy_from_slice(newest.key);
                return Ok(ControlFlow::Break(()));
            }
            keys += 1;
            if let Some(record) = view.as_of(&newest, revision, &mut past_bytes)?
                && self.collector.visit(newest.key, &record.version()?)?.is_break()
            {
                break;
            }
            versions.next_key();
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The range ends with a refusal, unless it can begin again at a newer revision.
    fn refused(self, state: &State, refused: StoreRefusal) -> RangeTurn {
        if self.request.revision.is_none() {
            return RangeTurn::Interrupted(Self::new(self.request));
        }
        let body = QueryResultBody::Refused(refused);
        RangeTurn::Ended(QueryResult { revision: state.revision, body }, None)
    }
}

/// Whether the state record contains the result.
fn is_count_of_all(request: &RangeRequest) -> bool {
    let RangeRequest { range, revision: None, projection: Projection::CountOnly, .. } = request
    else {
        return false;
    };
    !matches!(range, KeyRange::Key(_)) && range.start().is_empty() && range.end().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::work::Waiting;
    use crate::test_store::TestStore;

    fn work(keys: u64) -> Work {
        Work { keys, bytes: u64::MAX, waiting: Waiting::default() }
    }

    /// Five keys, every second one of ten: the others are deleted. Each was written twice.
    fn store() -> TestStore {
        let mut store = TestStore::new();
        for value in ["1", "2"] {
            for number in 0..10 {
                store.put(&format!("k{number}"), value);
            }
        }
        for number in [1, 3, 5, 7, 9] {
            store.delete(KeyRange::Key(format!("k{number}").into()));
        }
        store
    }

    fn in_turns(reader: &KvReader, request: &RangeRequest, work: &Work) -> (QueryResult, usize) {
        let mut range = LongRange::new(request.clone());
        for turns in 1.. {
            match reader.range_turn(range, work).unwrap() {
                RangeTurn::Ended(result, _) => return (result, turns),
                RangeTurn::Interrupted(rest) => range = rest,
            }
        }
        unreachable!("each turn makes progress")
    }

    /// The number of keys must not depend on how often a count is interrupted.
    #[test]
    fn count_in_turns_equals_a_count_at_once() {
        let store = store();
        let reader = store.reader();
        for revision in
            [None, Some(Revision(0)), Some(Revision(7)), Some(Revision(20)), Some(Revision(22))]
        {
            for range in
                [KeyRange::all(), KeyRange::Prefix("k".into()), KeyRange::From("k4".into())]
            {
                let request = RangeRequest {
                    range,
                    revision,
                    limit: None,
                    projection: Projection::CountOnly,
                };
                let expected = reader.range(&request).unwrap();
                let (counted, turns) = in_turns(&reader, &request, &work(2));
                assert_eq!(counted, expected, "{request:?}");
                assert!(turns >= 3 || is_count_of_all(&request), "{turns} turns");
            }
        }
    }

    /// A caller that expects few keys does not look at `more`.
    #[test]
    fn page_is_complete_however_many_deleted_keys_it_passes() {
        let store = store();
        let request = RangeRequest::new(KeyRange::all());
        let (page, turns) = in_turns(&store.reader(), &request, &work(3));
        assert_eq!((page, turns), (store.reader().range(&request).unwrap(), 4));
    }

    /// Without this a few clients that have given up hold up the reads of all others.
    #[test]
    fn range_whose_caller_is_gone_ends() {
        let store = store();
        let unlimited = work(u64::MAX);
        unlimited.waiting.end();
        let request = RangeRequest {
            projection: Projection::CountOnly,
            ..RangeRequest::new(KeyRange::Prefix("k".into()))
        };
        let turn = store.reader().range_turn(LongRange::new(request), &unlimited).unwrap();
        let RangeTurn::Interrupted(range) = turn else { panic!("it was read to its end") };
        assert_eq!(range.passed, 1);
    }

    fn to_end(reader: &KvReader, mut range: LongRange) -> (RangeResult, Option<ListedRevision>) {
        loop {
            match reader.range_turn(range, &work(400)).unwrap() {
                RangeTurn::Ended(
                    QueryResult { body: QueryResultBody::Range(page), .. },
                    listed,
                ) => {
                    return (page, listed);
                }
                RangeTurn::Ended(refused, _) => panic!("{refused:?}"),
                RangeTurn::Interrupted(rest) => range = rest,
            }
        }
    }

    /// Others may compact more often than a listing could begin again.
    #[test]
    fn listing_keeps_its_revision_through_compactions_between_its_turns_and_its_pages() {
        let mut store = TestStore::new();
        store.put_all((0..1_500).map(|number| format!("k{number:04}")), "old");
        let (reader, revision) = (store.reader(), Some(store.reader().revision()));
        let mut overwrite = |key| {
            store.put(key, "new");
            store.compact(reader.revision());
        };
        let first = RangeRequest { revision, ..RangeRequest::new(KeyRange::all()) };
        let turn = reader.range_turn(LongRange::new(first.clone()), &work(4)).unwrap();
        let RangeTurn::Interrupted(range) = turn else { panic!("{turn:?}") };
        overwrite("k0500");
        let (page, listed) = to_end(&reader, range);
        overwrite("k1200");
        let next = RangeRequest { range: first.range.after(&page.kvs[999].key), ..first };
        let (last, held) = to_end(&reader, LongRange::next_page(next.clone(), listed.unwrap()));
        assert_eq!(page.kvs.iter().chain(&last.kvs).filter(|kv| kv.value == "old").count(), 1_500);
        assert!(held.is_none());
        let (unheld, _) = in_turns(&reader, &next, &work(4));
        assert!(matches!(unheld.body, QueryResultBody::Refused(StoreRefusal::Compacted { .. })));
    }
}
