//! Reads that do not wait for the disk.

use raft_server_protocol::commands::{
    KeyRange, QueryResult, QueryResultBody, RangeRequest, Revision,
};
use rocksdb::{DBPinnableSlice, ErrorKind, ReadOptions, ReadTier};

use super::reader::KvReader;
use super::view;
use crate::error::{OperationError, ReadError};
use crate::format::layout::{NEWEST, STATE_KEY, State};
use crate::storage::{Caching, Database, Family, Record, Values};

/// The result of a read in memory: the record, if the key has one; or `None` if the memory does not
/// contain it.
type Cached<'a> = Option<Option<DBPinnableSlice<'a>>>;

impl KvReader {
    /// Reads the newest version of one key from memory: from the write buffers and the
    /// caches. `None` if that would need the disk, or if the request is of another kind: call
    /// [`KvReader::range`] then, on a thread that may wait for the disk.
    ///
    /// # Errors
    /// When the database fails.
    pub fn range_in_memory(
        &self,
        request: &RangeRequest,
    ) -> Result<Option<QueryResult>, ReadError> {
        let RangeRequest { range: KeyRange::Key(key), revision: None, .. } = request else {
            return Ok(None);
        };
        let read =
            self.newest_in_memory(key, |record, values| result_body(request, key, record, values))?;
        Ok(read.map(|(revision, body)| QueryResult { revision, body }))
    }

    /// Passes the newest record of a key to `read`, if the memory contains it. Returns the revision of the store too.
    pub(crate) fn newest_in_memory<T>(
        &self,
        key: &[u8],
        read: impl Fn(Option<Record<'_>>, Values<'_>) -> Result<T, ReadError>,
    ) -> Result<Option<(Revision, T)>, ReadError> {
        let database = self.database();
        let revision = database.revision();
        let options = if self.is_simulated { database.newest() } else { database.in_memory() };
        let values =
            database.values(if self.is_simulated { Caching::Fills } else { Caching::InMemory });
        // The value may be on the disk, or freed by now. A read that holds its revision reports any other failure.
        let read = |revision, record| read(record, values).ok().map(|it| (revision, it));
        let record = match database.recent().get(key) {
            Some(record) => Some(Record::Copied(record)),
            None => match cached_record(&database, key, options)? {
                Some(record) => record.map(Record::Disk),
                None => return Ok(None),
            },
        };
        if database.is_still_at(revision) {
            return Ok(read(revision, record));
        }
        // A write began in the meantime, so record and revision may be of different states.
        let snapshot = database.db().snapshot();
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        options.set_snapshot(&snapshot);
        let Some(state) = cached_state(&database, &options)? else { return Ok(None) };
        options.set_timestamp(NEWEST);
        let Some(record) = cached_record(&database, key, &options)? else { return Ok(None) };
        Ok(read(state.revision, record.map(Record::Disk)))
    }
}

fn cached_record<'a>(
    database: &'a Database,
    key: &[u8],
    options: &ReadOptions,
) -> Result<Cached<'a>, ReadError> {
    let family = &database.family(Family::Versions);
    in_memory("reading a key", database.db().get_pinned_cf_opt(family, key, options))
}

fn cached_state(database: &Database, options: &ReadOptions) -> Result<Option<State>, ReadError> {
    let found = database.db().get_pinned_opt(STATE_KEY, options);
    match in_memory("reading the state record", found)? {
        Some(Some(record)) => Ok(Some(State::decode(&record)?)),
        Some(None) => Ok(Some(State::default())),
        None => Ok(None),
    }
}

fn result_body(
    request: &RangeRequest,
    key: &[u8],
    record: Option<Record<'_>>,
    values: Values<'_>,
) -> Result<QueryResultBody, ReadError> {
    match view::one_key(request, key, record, values) {
        Ok(result) => Ok(QueryResultBody::Range(result)),
        Err(OperationError::Refused(refused)) => Ok(QueryResultBody::Refused(refused)),
        Err(OperationError::Failed(error)) => Err(error),
    }
}

/// `None` if the read stopped where it would have needed the disk.
fn in_memory<'a>(
    operation: &'static str,
    found: Result<Option<DBPinnableSlice<'a>>, rocksdb::Error>,
) -> Result<Cached<'a>, ReadError> {
    match found {
        Ok(record) => Ok(Some(record)),
        Err(error) if error.kind() == ErrorKind::Incomplete => Ok(None),
        Err(source) => Err(ReadError::io(operation, source)),
    }
}
