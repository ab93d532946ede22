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
}

/// How far a range is read.
#[derive(Debug)]
#[doc(hidden)]
pub enum RangeTurn {
    Ended(QueryResult),
    Interrupted(LongRange),
}

impl LongRange {
    pub fn new(request: RangeRequest) -> Self {
        let position = request.range.start().clone();
        let revision = request.revision;
        let collector = Box::new(Collector::new(&request, None));
        Self { request, revision, position, collector, passed: 0 }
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
            return Ok(RangeTurn::Ended(QueryResult { revision: state.revision, body }));
        }
        let revision = *range.revision.get_or_insert(state.revision);
        if let Err(refused) = state.check_revision(revision) {
            return Ok(range.refused(&state, refused));
        }
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let read = range.read_on(&view, revision, work);
        // A sweep removes versions in spite of snapshots. It raises this number before.
        let swept = database.swept();
        if revision < swept {
            let refused = StoreRefusal::Compacted { compact_revision: swept };
            return Ok(range.refused(&state, refused));
        }
        match read {
            Ok(ControlFlow::Continue(())) => {
                let revision = range.request.revision.map_or(revision, |_| state.revision);
                let body = QueryResultBody::Range(range.collector.finish());
                Ok(RangeTurn::Ended(QueryResult { revision, body }))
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
        RangeTurn::Ended(QueryResult { revision: state.revision, body })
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
                RangeTurn::Ended(result) => return (result, turns),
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

    #[test]
    fn range_at_no_revision_begins_again_after_a_compaction() {
        let mut store = store();
        let of = |revision| RangeRequest {
            revision,
            projection: Projection::CountOnly,
            ..RangeRequest::new(KeyRange::Prefix("k".into()))
        };
        let begin = |store: &TestStore, revision| {
            let range = LongRange::new(of(revision));
            let RangeTurn::Interrupted(range) = store.reader().range_turn(range, &work(4)).unwrap()
            else {
                panic!()
            };
            range
        };
        let (newest, past) = (begin(&store, None), begin(&store, Some(Revision(25))));
        store.put("k1", "3");
        store.compact(Revision(26));
        let RangeTurn::Interrupted(again) = store.reader().range_turn(newest, &work(4)).unwrap()
        else {
            panic!()
        };
        assert_eq!((again.passed, again.collector.count()), (0, 0));
        let RangeTurn::Ended(refused) = store.reader().range_turn(past, &work(4)).unwrap() else {
            panic!()
        };
        assert!(matches!(refused.body, QueryResultBody::Refused(StoreRefusal::Compacted { .. })));
    }
}
