//! Reads on threads other than the one that applies commands.

use std::fmt;
use std::sync::Arc;

use raft_server_protocol::commands::{
    HashResult, KeyRange, Query, QueryResult, QueryResultBody, RangeRequest, Revision,
    SessionLimits,
};
use tokio::sync::watch;

use super::hash;
use super::view::View;
use crate::error::{OperationError, ReadError};
use crate::format::engine::Snapshot;
use crate::format::memory_bounds::MemoryBounds;
use crate::storage::{Database, EMPTY, OperationCounts, Rank, SharedDatabase};
use crate::tables::table_set::Tables;

/// Reads what was flushed, on any thread, while commands are applied.
///
/// Each result is of one revision. For a read that must return every write acknowledged before it,
/// the caller first waits until the node has applied those writes. The database stays open until
/// every reader is dropped. After [`StateMachine::restore`](raft_core::ports::StateMachine::restore)
/// new reads are of the restored state; a read that began before is of the earlier one.
#[derive(Clone)]
pub struct KvReader {
    shared: SharedDatabase,
    rank: Rank,
    pub(super) is_simulated: bool,
}

impl fmt::Debug for KvReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KvReader").field("revision", &self.revision()).finish_non_exhaustive()
    }
}

impl KvReader {
    pub(crate) const fn new(shared: SharedDatabase, rank: Rank) -> Self {
        Self { shared, rank, is_simulated: false }
    }

    /// A reader that takes the disk for memory. What is in memory depends on the threads of RocksDB, which run in real time.
    #[must_use]
    pub const fn simulated(mut self) -> Self {
        self.is_simulated = true;
        self
    }

    /// Makes counts read their keys. Otherwise their work depends on how far a background thread has got.
    #[doc(hidden)]
    pub fn ignore_counted_index(&self) {
        self.database().tallies().ignore();
    }

    /// Sets the place of this node among the members. They free space in turns, in that order.
    pub fn set_rank(&self, rank: u64) {
        self.rank.set(rank);
    }

    /// Lets the store keep large values apart from their keys, from the next such value or restore on. Release 0.1.2
    /// cannot open the store afterwards. No output and no captured state depends on it.
    pub fn permit_values_apart(&self) {
        self.shared.permit_values_apart();
    }

    /// The memory that one request may take at this node.
    #[must_use]
    pub fn memory_bounds(&self) -> MemoryBounds {
        self.shared.memory_bounds()
    }

    /// Whether the store was restored or imported, and no leader has skipped to the [floor](crate::RevisionFloor) since. Its
    /// next revisions may be those of an earlier history.
    #[must_use]
    pub fn awaits_floor(&self) -> bool {
        self.tables(|tables| tables.floor_due_at).is_some_and(|at| self.compact_revision() <= at)
    }

    pub(super) fn operations(&self) -> OperationCounts {
        *self.shared.operations()
    }

    /// The database of one read.
    pub(crate) fn database(&self) -> Arc<Database> {
        self.shared.get()
    }

    /// Takes the error of a read, for [`damage`](Self::damage).
    pub fn note(&self, error: &ReadError) {
        self.database().damage().note(error);
    }

    /// The first error about a damaged file that a read, a backup or the work in the background has met. A restore ends it.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.database().damage().get().map(str::to_owned)
    }

    /// Whether a command of version 3 was applied: release 0.1.0 cannot read the store any more.
    #[must_use]
    pub fn is_upgraded(&self) -> bool {
        self.database().is_upgraded()
    }

    /// Reads the tables. No command is applied meanwhile, so `read` must be quick.
    pub fn tables<T>(&self, read: impl FnOnce(&Tables) -> T) -> T {
        read(&self.database().tables())
    }

    /// A receiver that is notified after each flush of an upgraded store, and after a restore.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.shared.subscribe()
    }

    /// The same without the flushes that change only keys.
    pub fn subscribe_to_tables(&self) -> watch::Receiver<()> {
        self.shared.subscribe_to_tables()
    }

    /// The newest revision that was flushed.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.database().revision()
    }

    /// The limits of sessions. May wait for the disk.
    ///
    /// # Errors
    /// When the database fails.
    pub fn session_limits(&self) -> Result<SessionLimits, ReadError> {
        Ok(self.database().state(None)?.session_limits)
    }

    /// Executes a query.
    ///
    /// # Errors
    /// When the database fails. A revision that cannot be read is a result, not an error.
    pub fn query(&self, query: &Query) -> Result<QueryResult, ReadError> {
        match query {
            Query::Range(request) => self.range(request),
            Query::Hash(revision) => self.hash(*revision),
        }
    }

    /// Reads a range.
    ///
    /// # Errors
    /// When the database fails.
    pub fn range(&self, request: &RangeRequest) -> Result<QueryResult, ReadError> {
        let database = self.database();
        if let Some(result) = newest_of_one_key(&database, request)? {
            return Ok(result);
        }
        let (snapshot, state, _hold) = database.held_snapshot()?;
        let result_of = |body| QueryResult { revision: state.revision, body };
        if let Some(revision) = request.revision
            && let Err(refused) = state.check_revision(revision)
        {
            return Ok(result_of(QueryResultBody::Refused(refused)));
        }
        let view = view(&database, Some(&snapshot), state.compact_revision);
        match view.range(request, None) {
            Ok(result) => Ok(result_of(QueryResultBody::Range(result))),
            Err(OperationError::Refused(refused)) => {
                Ok(result_of(QueryResultBody::Refused(refused)))
            }
            Err(OperationError::Failed(error)) => Err(error),
        }
    }

    /// Hashes every version that can be read up to `revision`, the newest if `None`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn hash(&self, revision: Option<Revision>) -> Result<QueryResult, ReadError> {
        let database = self.database();
        let (snapshot, state, _hold) = database.held_snapshot()?;
        let result_of = |body| QueryResult { revision: state.revision, body };
        let revision = revision.unwrap_or(state.revision);
        if let Err(refused) = state.check_revision(revision) {
            return Ok(result_of(QueryResultBody::Refused(refused)));
        }
        let compact_revision = state.compact_revision;
        let view = view(&database, Some(&snapshot), compact_revision);
        let hash = hash::hash(database.db(), view.versions(None), compact_revision, revision)?;
        Ok(result_of(QueryResultBody::Hash(HashResult { revision, compact_revision, hash })))
    }

    /// The number of keys. May wait for the disk.
    ///
    /// # Errors
    /// When the database fails.
    pub fn keys(&self) -> Result<u64, ReadError> {
        Ok(self.database().state(None)?.keys)
    }

    /// The revision up to which the space of superseded versions has been freed, 0 if none has. It reaches the compact
    /// revision with a delay. Ranges of keys keep their versions while those are less than a fifth of their size.
    #[must_use]
    pub fn swept_revision(&self) -> Revision {
        self.database().sweep_ended()
    }

    /// The bytes of the store's files, and of the data in its write buffers. Replaced files that a read still uses do not count.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.database().size_bytes()
    }
}

/// The common case: one lookup without a snapshot. `None` if the request is of another kind, or if a
/// write began in the meantime, so that key and revision may be of different states.
fn newest_of_one_key(
    database: &Database,
    request: &RangeRequest,
) -> Result<Option<QueryResult>, ReadError> {
    let RangeRequest { range: KeyRange::Key(_), revision: None, .. } = request else {
        return Ok(None);
    };
    let revision = database.revision();
    let result = view(database, None, Revision::ZERO).range(request, None);
    // Nothing holds the revision, so the value may even have been freed.
    if !database.is_still_at(revision) {
        return Ok(None);
    }
    let body = match result {
        Ok(result) => QueryResultBody::Range(result),
        Err(OperationError::Refused(refused)) => QueryResultBody::Refused(refused),
        Err(OperationError::Failed(error)) => return Err(error),
    };
    Ok(Some(QueryResult { revision, body }))
}

pub(crate) fn view<'a>(
    database: &'a Database,
    snapshot: Option<&'a Snapshot<'a>>,
    compact_revision: Revision,
) -> View<'a> {
    View { database, snapshot, staged: &EMPTY, compact_revision }
}
