//! Ranges that take long, read in turns.
//!
//! Between two turns other reads get their turn, and a read whose caller is gone ends. What a revision
//! contains never changes, so a read of it can continue at any time where it was interrupted.

use std::ops::ControlFlow;

use bytes::Bytes;
use rocksdb::ErrorKind;

use super::error::{OperationError, ReadError};
use super::layout::{State, Version};
use super::reader::{self, KvReader};
use super::view::{Collector, RangeVisitor, View};
use super::work::Work;
use crate::kv::data::{
    KeyRange, Projection, QueryResult, QueryResultBody, RangeRequest, RangeResult, Revision,
    StoreRefusal,
};

/// Deleted and superseded versions that the first attempt at the newest state skips at a time.
const SKIPS_MAX: u64 = 10_000;

/// A range that is read in part.
#[derive(Clone, Debug)]
pub(in crate::kv) struct LongRange {
    /// Its revision is `None` for the newest one at the first turn.
    request: RangeRequest,
    revision: Option<Revision>,
    /// The lowest key that is not yet read.
    position: Bytes,
    /// The keys before it, if they are counted.
    count: u64,
    /// The keys before it, deleted ones included.
    passed: u64,
}

/// How far a range is read.
#[derive(Debug)]
pub(in crate::kv) enum RangeTurn {
    Ended(QueryResult),
    Interrupted(LongRange),
}

impl LongRange {
    pub(in crate::kv) fn new(request: RangeRequest) -> Self {
        let position = request.range.start().clone();
        let revision = request.revision;
        Self { request, revision, position, count: 0, passed: 0 }
    }

    /// How far the range is read.
    pub(in crate::kv) fn progress(&self) -> String {
        let Self { count, passed, .. } = self;
        let deleted = passed.saturating_sub(*count);
        match self.request.projection {
            Projection::CountOnly => {
                format!("{count} keys are counted, and {deleted} deleted ones skipped")
            }
            Projection::KeysAndValues | Projection::KeysOnly => {
                format!("{deleted} deleted keys are skipped")
            }
        }
    }
}

impl KvReader {
    /// Reads the newest state of a range without a look at each version; `None` if that takes long, or if the
    /// request names a revision.
    ///
    /// # Errors
    /// When the database fails.
    pub(in crate::kv) fn short_range(
        &self,
        request: &RangeRequest,
        work: &Work,
    ) -> Result<Option<QueryResult>, ReadError> {
        if request.revision.is_some() {
            return Ok(None);
        }
        let database = self.database();
        let snapshot = database.db().snapshot();
        let state = database.state(Some(&snapshot))?;
        let result_of = |result| {
            Some(QueryResult { revision: state.revision, body: QueryResultBody::Range(result) })
        };
        if is_count_of_all(request) {
            let count = Some(state.keys);
            return Ok(result_of(RangeResult { count, ..RangeResult::default() }));
        }
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let collector = Collector::new(request, None);
        let mut short = ShortRange { collector, work, keys: 0, bytes: 0, is_long: false };
        match view.scan(&request.range, None, &mut short) {
            Ok(()) if short.is_long => Ok(None),
            Ok(()) => Ok(result_of(short.collector.finish())),
            Err(OperationError::Failed(ReadError::Io { source, .. }))
                if source.kind() == ErrorKind::Incomplete =>
            {
                Ok(None)
            }
            Err(OperationError::Failed(error)) => Err(error),
            Err(OperationError::Refused(refused)) => {
                let body = QueryResultBody::Refused(refused);
                Ok(Some(QueryResult { revision: state.revision, body }))
            }
        }
    }

    /// Continues a range until it ends or the work is done.
    ///
    /// # Errors
    /// When the database fails.
    pub(in crate::kv) fn range_turn(
        &self,
        mut range: LongRange,
        work: &Work,
    ) -> Result<RangeTurn, ReadError> {
        let database = self.database();
        let snapshot = database.db().snapshot();
        let state = database.state(Some(&snapshot))?;
        let revision = *range.revision.get_or_insert(state.revision);
        if let Err(refused) = state.check_revision(revision) {
            return Ok(range.refused(&state, refused));
        }
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let mut collector = Collector::new(&range.request, None);
        let read = range.read_on(&view, revision, &mut collector, work);
        // A sweep removes versions in spite of snapshots. It raises this number before.
        let swept = database.swept();
        if revision < swept {
            let refused = StoreRefusal::Compacted { compact_revision: swept };
            return Ok(range.refused(&state, refused));
        }
        let is_interrupted = match read {
            Ok(flow) => flow.is_break(),
            Err(OperationError::Refused(refused)) => return Ok(range.refused(&state, refused)),
            Err(OperationError::Failed(error)) => return Err(error),
        };
        let mut result = collector.finish();
        let is_count = range.request.projection == Projection::CountOnly;
        if is_count {
            range.count += result.count.unwrap_or_default();
            result.count = Some(range.count);
        }
        if is_interrupted && (is_count || result.kvs.is_empty()) {
            return Ok(RangeTurn::Interrupted(range));
        }
        if is_interrupted {
            // The caller continues after these keys.
            (result.more, result.count) = (true, None);
        }
        let revision = range.request.revision.map_or(revision, |_| state.revision);
        Ok(RangeTurn::Ended(QueryResult { revision, body: QueryResultBody::Range(result) }))
    }
}

impl LongRange {
    /// Passes keys to the collector. Returns `Break` if the work is done before the range ends.
    fn read_on(
        &mut self,
        view: &View<'_>,
        revision: Revision,
        collector: &mut Collector<'_>,
        work: &Work,
    ) -> Result<ControlFlow<()>, OperationError> {
        let end = self.request.range.end();
        if end.as_ref().is_some_and(|end| *end <= self.position) {
            return Ok(ControlFlow::Continue(()));
        }
        let mut versions = view.versions_once(end.as_deref());
        versions.seek(&self.position);
        let mut keys = 0;
        while let Some(newest) = versions.get()? {
            // The first key is read in any case, so that each turn makes progress.
            if keys > 0 && !work.permits(keys, versions.bytes()) {
                self.passed += keys;
                self.position = Bytes::copy_from_slice(newest.key);
                return Ok(ControlFlow::Break(()));
            }
            keys += 1;
            let flow = if newest.at <= revision {
                newest.version.map(|version| collector.visit(newest.key, &version)).transpose()?
            } else {
                let past = view.get_on_disk(newest.key, Some(revision))?;
                past.map(|past| collector.visit(newest.key, &past.version()?)).transpose()?
            };
            if flow.is_some_and(|flow| flow.is_break()) {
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

/// Collects a range until that takes long.
struct ShortRange<'a> {
    collector: Collector<'a>,
    work: &'a Work,
    keys: u64,
    bytes: u64,
    is_long: bool,
}

impl RangeVisitor for ShortRange<'_> {
    fn examine(&mut self) -> Result<(), OperationError> {
        Ok(())
    }

    fn skips_max(&self) -> u64 {
        SKIPS_MAX.min(self.work.keys)
    }

    fn visit(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
    ) -> Result<ControlFlow<()>, OperationError> {
        if !self.work.permits(self.keys, self.bytes) {
            self.is_long = true;
            return Ok(ControlFlow::Break(()));
        }
        self.keys += 1;
        self.bytes += version.value.len() as u64;
        self.collector.visit(key, version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::state_machine::test_store::TestStore;
    use crate::kv::state_machine::work::Waiting;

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
                assert!(turns >= 3, "{turns} turns");
                if revision.is_none() {
                    assert_eq!(reader.short_range(&request, &work(100)).unwrap(), Some(expected));
                }
            }
        }
    }

    /// The result of an interrupted page has the keys so far; the caller continues after them.
    #[test]
    fn pages_of_a_long_range_contain_each_key_once() {
        let store = store();
        let reader = store.reader();
        let mut request = RangeRequest::new(KeyRange::all());
        let QueryResultBody::Range(all) = reader.range(&request).unwrap().body else { panic!() };
        let mut keys = Vec::new();
        loop {
            let QueryResultBody::Range(page) = in_turns(&reader, &request, &work(3)).0.body else {
                panic!("not a range")
            };
            keys.extend(page.kvs);
            if !page.more {
                break;
            }
            request.range = request.range.after(&keys.last().unwrap().key);
        }
        assert_eq!(keys, all.kvs);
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
        assert_eq!(store.reader().short_range(&request, &unlimited).unwrap(), None);
        let turn = store.reader().range_turn(LongRange::new(request), &unlimited).unwrap();
        let RangeTurn::Interrupted(range) = turn else { panic!("it was read to its end") };
        assert_eq!(range.passed, 1);
    }

    /// A first attempt must not pass any number of deleted keys.
    #[test]
    fn range_over_deleted_keys_is_long() {
        let mut store = store();
        store.delete(KeyRange::all());
        let request = RangeRequest::new(KeyRange::all());
        assert_eq!(store.reader().short_range(&request, &work(5)).unwrap(), None);
        assert!(store.reader().short_range(&request, &work(100)).unwrap().is_some());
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
        assert_eq!((again.passed, again.count), (0, 0));
        let RangeTurn::Ended(refused) = store.reader().range_turn(past, &work(4)).unwrap() else {
            panic!()
        };
        assert!(matches!(refused.body, QueryResultBody::Refused(StoreRefusal::Compacted { .. })));
    }
}
