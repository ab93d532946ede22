//! A range of the native protocol outside the log: one page, collected from a [`Scan`].

use raft_server_protocol::commands::{
    KeyRange, Projection, QueryResult, QueryResultBody, RangeRequest, RangeResult, Revision,
};

use super::reader::KvReader;
use super::scan::Scan;
use super::view::Collector;
use super::work::Work;
use crate::error::{OperationError, ReadError};
use crate::storage::{Database, Hold};

/// A range that is read in part. It does not keep the store open.
#[derive(Debug)]
pub struct LongRange {
    /// Its revision is `None` for the newest one at the first turn.
    request: RangeRequest,
    /// `None` before the first turn.
    scan: Option<Box<Scan>>,
    /// The result for the keys that the scan has passed.
    collector: Box<Collector<'static>>,
}

/// How far a range is read.
#[derive(Debug)]
pub enum RangeTurn {
    /// With the hold of its revision, if the bounds of a response have cut it short.
    Ended(QueryResult, Option<ListedRevision>),
    /// The range needs another turn.
    Interrupted(LongRange),
}

/// Keeps the revision of a listing readable for its next page. It does not keep the store open.
#[derive(Debug)]
pub struct ListedRevision(Revision, Hold);

impl LongRange {
    /// The next page of a listing. The request names the revision that is held.
    pub fn next_page(
        request: RangeRequest,
        ListedRevision(revision, hold): ListedRevision,
    ) -> Self {
        let scan = Some(Box::new(Scan::held(&request.range, revision, hold)));
        Self { scan, ..Self::new(request) }
    }

    /// A range of which nothing is read yet.
    pub fn new(request: RangeRequest) -> Self {
        let collector = Box::new(Collector::new(&request, None));
        Self { request, scan: None, collector }
    }

    /// Whether a part of the range is read.
    pub fn has_begun(&self) -> bool {
        self.passed() > 0
    }

    /// How far the range is read.
    pub fn progress(&self) -> String {
        let count = self.collector.count();
        let deleted = self.passed().saturating_sub(count);
        match self.request.projection {
            Projection::CountOnly => {
                format!("{count} keys are counted, and {deleted} deleted ones skipped")
            }
            Projection::KeysAndValues | Projection::KeysOnly => {
                format!("{count} keys are read, and {deleted} deleted ones skipped")
            }
        }
    }

    /// The keys so far, deleted ones included.
    fn passed(&self) -> u64 {
        self.scan.as_ref().map_or(0, |scan| scan.passed)
    }

    /// Returns the scan once it has ended.
    fn turn(&mut self, database: &Database, work: &Work) -> Result<Option<Scan>, OperationError> {
        let mut scan = match self.scan.take() {
            Some(scan) => *scan,
            None => Scan::begin(database, &self.request.range, self.request.revision)?,
        };
        scan.continue_in(database)?;
        if scan.turn(database, work, &mut *self.collector)? {
            return Ok(Some(scan));
        }
        self.scan = Some(Box::new(scan));
        Ok(None)
    }
}

impl KvReader {
    /// Continues a range until it ends or the work is done.
    ///
    /// # Errors
    /// When the database fails.
    pub fn range_turn(&self, mut range: LongRange, work: &Work) -> Result<RangeTurn, ReadError> {
        let database = self.database();
        let ended =
            |revision, body, listed| RangeTurn::Ended(QueryResult { revision, body }, listed);
        if is_count_of_all(&range.request) {
            let state = database.state(None)?;
            let result = RangeResult { count: Some(state.keys), ..RangeResult::default() };
            return Ok(ended(state.revision, QueryResultBody::Range(result), None));
        }
        let (revision, limit) = (range.request.revision, range.request.limit);
        Ok(match range.turn(&database, work) {
            Ok(None) => RangeTurn::Interrupted(range),
            Ok(Some(Scan { revision: read, hold, .. })) => {
                let result = range.collector.finish();
                let is_cut = result.more && limit.is_none_or(|it| it > result.kvs.len() as u64);
                let newest = if revision.is_some() { database.state(None)?.revision } else { read };
                let listed = is_cut.then_some(ListedRevision(read, hold));
                ended(newest, QueryResultBody::Range(result), listed)
            }
            // After a restore it begins again at the newest revision.
            Err(OperationError::Refused(_)) if revision.is_none() => {
                RangeTurn::Interrupted(LongRange::new(range.request))
            }
            Err(OperationError::Refused(refused)) => {
                ended(database.state(None)?.revision, QueryResultBody::Refused(refused), None)
            }
            Err(OperationError::Failed(error)) => return Err(error),
        })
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
    use raft_server_protocol::commands::StoreRefusal;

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
        assert_eq!(range.passed(), 1);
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
