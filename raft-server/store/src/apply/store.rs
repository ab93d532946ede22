//! The state that commands read and change: the database and the changes staged above it.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{LogId, LogIndex};
use raft_server_protocol::commands::{
    Revision, Rules, SessionId, SessionLimitChange, SessionLimits, StoreRefusal,
};
use rocksdb::WriteBatch;

use super::changes;
use super::context::Context;
use super::session::Sessions;
use crate::error::ReadError;
use crate::etcd_types::store::change::Kind;
use crate::format::layout::{STATE_KEY, State};
use crate::format::{layout, total, value};
use crate::read::view::View;
use crate::storage::{
    Before, Change, Database, Family, KEPT_BYTES, NewVersion, OperationCounts, Staged,
    session_index,
};

/// The highest revision that is skipped: etcd's API has signed ones.
const SKIPPED_TO_MAX: u64 = u64::MAX / 4;
/// More than the records that every batch has. A batch that exceeds its memory is copied.
const STATE_RECORDS_BYTES: usize = 256;

/// The database, and above it what is applied but not yet written.
pub(crate) struct Store {
    pub(crate) database: Arc<Database>,
    pub(crate) staged: Staged,
    pub(crate) sessions: Sessions,
    /// Includes the staged changes.
    pub(crate) state: State,
    /// Memory for one record.
    record: Vec<u8>,
    /// What was written since the state machine has last taken it.
    pub(crate) unreported: Unreported,
}

/// Amounts by which background work is due, and counts for metrics.
#[derive(Default, Debug)]
pub(crate) struct Unreported {
    pub(crate) bytes: usize,
    pub(crate) changes: usize,
    pub(crate) operations: OperationCounts,
}

impl Store {
    /// The store of a database whose state record is `state`.
    pub(crate) fn of(database: Database, state: State) -> Result<Self, ReadError> {
        let sessions = Sessions::load(&database)?;
        database.load_tables()?;
        let mut staged = Staged::default();
        if database.is_upgraded() {
            staged.index_changes();
        }
        Ok(Self {
            database: Arc::new(database),
            staged,
            unreported: Unreported::default(),
            sessions,
            state,
            record: Vec::new(),
        })
    }

    /// The state that commands read.
    pub(crate) fn view(&self) -> View<'_> {
        View {
            database: &self.database,
            snapshot: None,
            staged: &self.staged.newest,
            compact_revision: self.state.compact_revision,
        }
    }

    /// Stages a version of a key.
    pub(crate) fn set(
        &mut self,
        key: &Bytes,
        mut set: NewVersion,
        before: Option<Before>,
        at: Revision,
    ) {
        set.number = self.database.value_numbers().next(set.value.len()).map(|it| it.number);
        self.staged.change(key, Change { at, set: Some(set) }, before);
        self.state.keys += u64::from(before.is_none());
    }

    /// Stages the deletion of a key that exists.
    pub(crate) fn remove(&mut self, key: &Bytes, before: Before, at: Revision) {
        self.staged.change(key, Change { at, set: None }, Some(before));
        self.state.keys = self.state.keys.saturating_sub(1);
    }

    /// Refuses reads below `revision` from now on. The space is freed later.
    pub(crate) fn compact(&mut self, revision: Revision) -> Result<(), StoreRefusal> {
        self.state.check_revision(revision)?;
        self.state.compact_revision = revision;
        Ok(())
    }

    /// Skips revisions, and compacts all before them.
    pub(crate) fn skip(&mut self, revisions: u64) {
        let skipped = self.state.revision.get().saturating_add(revisions).min(SKIPPED_TO_MAX);
        let skipped = Revision(skipped).max(self.state.revision);
        self.database.set_skipped_to(skipped);
        (self.state.revision, self.state.compact_revision) = (skipped, skipped);
    }

    /// Opens a session for the command at an entry.
    pub(crate) fn open_session(&mut self, at: LogId, context: Context) -> SessionId {
        let session = self.sessions.open(at, self.state.revision, context);
        self.sessions.evict_beyond(self.state.session_limits.sessions_max(context.rules));
        session
    }

    /// Evicts the sessions that have expired at log index `at`, before the command there is applied.
    pub(crate) fn expire_sessions(&mut self, at: LogIndex) {
        self.sessions.evict_before(self.state.session_limits.used_from(at));
    }

    /// Changes the limits of sessions.
    pub(crate) fn change_session_limits(
        &mut self,
        changes: &[SessionLimitChange],
        rules: &Rules,
    ) -> SessionLimits {
        let limits = &mut self.state.session_limits;
        limits.change(changes);
        self.sessions.evict_beyond(limits.sessions_max(rules));
        *limits
    }

    /// Memory that the staged changes take up, in bytes, approximately.
    pub(crate) fn staged_bytes(&self) -> u64 {
        self.staged.bytes() + self.sessions.staged_bytes()
    }

    /// Writes the staged changes in one atomic batch, without a sync.
    pub(crate) fn write(&mut self) -> Result<(), rocksdb::Error> {
        let batch = self.batch();
        self.unreported.bytes += batch.size_in_bytes();
        self.unreported.changes += self.staged.operations().len();
        let operations = self.staged.operations();
        if let Some(last) = operations.iter().rfind(|it| it.kind() != Kind::Updated) {
            self.database.tallies().set_keys_changed_at(last.change.at);
        }
        self.database.write(batch, &self.staged.newest, &self.state)?;
        if self.staged.indexes_changes() {
            self.database.set_upgraded();
        }
        self.staged.clear();
        self.sessions.written();
        Ok(())
    }

    /// Writes the changes of earlier commands, for one that reads what only the database has: past revisions,
    /// and the keys of leases.
    pub(crate) fn write_for_reads(&mut self) -> Result<(), ReadError> {
        self.write().map_err(|source| ReadError::io("writing a batch", source))
    }

    fn batch(&mut self) -> WriteBatch {
        let staged_bytes = usize::try_from(self.staged_bytes()).unwrap_or(0);
        let mut batch = WriteBatch::with_capacity_bytes(staged_bytes + STATE_RECORDS_BYTES);
        let versions = &self.database.family(Family::Versions);
        for (key, change) in self.staged.changes() {
            let timestamp = layout::timestamp(change.at);
            match change.stored() {
                Some(version) => {
                    self.record.clear();
                    version.encode(&mut self.record);
                    batch.put_cf_with_ts(versions, key, timestamp, &self.record);
                }
                None => batch.delete_cf_with_ts(versions, key, timestamp),
            }
        }
        self.record.shrink_to(KEPT_BYTES);
        write_values(&self.database, &mut self.staged, &mut batch);
        changes::write(self.staged.operations(), &mut batch);
        for (key, record) in self.staged.records() {
            match record {
                Some(record) => batch.put(key, record),
                None => batch.delete(key),
            }
        }
        self.staged.samples().iter().for_each(|sample| sample.write_to(&mut batch));
        self.staged.totals.move_to(&mut batch);
        if self.database.sweep_state().is_sampled() {
            total::put_complete(&mut batch, self.state.revision);
        }
        self.sessions.write_to(&self.database, &mut batch);
        batch.put(STATE_KEY, self.state.encode());
        session_index::put_state(&mut batch, &self.state);
        batch
    }
}

/// Adds the values that are kept apart, and the records by which they are freed.
fn write_values(database: &Database, staged: &mut Staged, batch: &mut WriteBatch) {
    if !database.value_numbers().is_enabled() {
        return;
    }
    let mut family = None;
    for set in staged.changes().filter_map(|(_, change)| change.set.as_ref()) {
        if let Some(reference) = set.reference() {
            let family = family.get_or_insert_with(|| database.family(Family::Values));
            batch.put_cf(family, reference.key(), &set.value);
        }
    }
    if family.is_some() {
        database.value_numbers().write_to(batch);
    }
    for (reference, at) in std::mem::take(&mut staged.superseded_values) {
        reference.supersede(at, batch);
    }
    for operation in staged.operations() {
        let leased = operation.change.set.as_ref().filter(|set| set.lease.is_some());
        if let Some(reference) = leased.and_then(NewVersion::reference) {
            batch.put(value::leased_key(&operation.key), reference.encode());
        } else if operation.before.is_some_and(|it| it.lease.is_some() && it.apart.is_some()) {
            batch.delete(value::leased_key(&operation.key));
        }
    }
}
