//! The state that commands read and change: the database and the changes staged above it.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::LogIndex;
use rocksdb::WriteBatch;

use super::budget::Budget;
use super::database::{Database, Family};
use super::error::{OperationError, ReadError};
use super::layout::{self, STATE_KEY, State, Version};
use super::lookup::Record;
use super::session::Sessions;
use super::session_index;
use super::staged::{Change, KEPT_BYTES, NewVersion, Staged};
use super::view::{self, RangeVisitor, View};
use crate::kv::data::{
    DeleteRange, Deleted, KeyValue, Put, Revision, Rules, SessionId, SessionLimitChange,
    SessionLimits, StoreRefusal,
};

/// The database, and above it what is applied but not yet written.
pub(super) struct Store {
    pub(super) database: Arc<Database>,
    pub(super) staged: Staged,
    pub(super) sessions: Sessions,
    /// Includes the staged changes.
    pub(super) state: State,
    /// Memory for one record.
    record: Vec<u8>,
}

impl Store {
    /// The store of a database whose state record is `state`.
    pub(super) fn of(database: Database, state: State) -> Result<Self, ReadError> {
        let sessions = Sessions::load(&database)?;
        Ok(Self {
            database: Arc::new(database),
            staged: Staged::default(),
            sessions,
            state,
            record: Vec::new(),
        })
    }

    /// The state that commands read.
    pub(super) fn view(&self) -> View<'_> {
        View {
            database: &self.database,
            snapshot: None,
            staged: &self.staged.newest,
            compact_revision: self.state.compact_revision,
        }
    }

    /// Sets a key. `at` is the revision that the current command creates.
    pub(super) fn put(
        &mut self,
        put: &Put,
        at: Revision,
        budget: &mut Budget,
    ) -> Result<Option<KeyValue>, OperationError> {
        budget.charge_key()?;
        budget.charge_staged(&put.key, &put.value)?;
        let record = self.view().get(&put.key)?;
        let old = record.as_ref().map(Record::version).transpose()?;
        let set = NewVersion {
            created: old.map_or(at, |old| old.created),
            version: old.map_or(1, |old| old.version.saturating_add(1)),
            value: put.value.clone(),
        };
        let is_new = old.is_none();
        let prev_kv = match old.filter(|_| put.prev_kv) {
            Some(old) => {
                budget.charge_output(&put.key, old.value)?;
                Some(view::key_value(&put.key, &old))
            }
            None => None,
        };
        drop(record);
        self.staged.change(&put.key, Change { at, set: Some(set) });
        self.state.keys += u64::from(is_new);
        Ok(prev_kv)
    }

    /// Deletes every key of a range, or none if that exceeds the budget. `at` is the revision that
    /// the current command creates.
    pub(super) fn delete_range(
        &mut self,
        delete: &DeleteRange,
        at: Revision,
        budget: &mut Budget,
    ) -> Result<Deleted, OperationError> {
        let mut deletions = DeletionCollector {
            keys: Vec::new(),
            prev_kvs: Vec::new(),
            are_output: delete.prev_kv,
            budget,
        };
        self.view().scan(&delete.range, None, &mut deletions)?;
        let DeletionCollector { keys, prev_kvs, .. } = deletions;
        for key in &keys {
            self.staged.change(key, Change { at, set: None });
        }
        let count = keys.len() as u64;
        self.state.keys = self.state.keys.saturating_sub(count);
        Ok(Deleted { count, prev_kvs })
    }

    /// Refuses reads below `revision` from now on. The space is freed later.
    pub(super) fn compact(&mut self, revision: Revision) -> Result<(), StoreRefusal> {
        self.state.check_revision(revision)?;
        self.state.compact_revision = revision;
        Ok(())
    }

    /// Opens a session for the command at log index `at`.
    pub(super) fn open_session(&mut self, at: LogIndex, rules: &Rules) -> SessionId {
        self.sessions.open(at, self.state.revision, rules);
        self.sessions.evict_beyond(self.state.session_limits.sessions_max(rules));
        SessionId(at.get())
    }

    /// Evicts the sessions that have expired at log index `at`, before the command there is applied.
    pub(super) fn expire_sessions(&mut self, at: LogIndex) {
        self.sessions.evict_before(self.state.session_limits.used_from(at));
    }

    /// Changes the limits of sessions.
    pub(super) fn change_session_limits(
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
    pub(super) fn staged_bytes(&self) -> u64 {
        self.staged.bytes() + self.sessions.staged_bytes()
    }

    /// Writes the staged changes in one atomic batch, without a sync. Returns its length in bytes.
    pub(super) fn write(&mut self) -> Result<usize, rocksdb::Error> {
        let batch = self.batch();
        let bytes = batch.size_in_bytes();
        self.database.write(batch, &self.state)?;
        self.staged.clear();
        self.sessions.written();
        Ok(bytes)
    }

    fn batch(&mut self) -> WriteBatch {
        let staged_bytes = usize::try_from(self.staged_bytes()).unwrap_or(0);
        let mut batch = WriteBatch::with_capacity_bytes(staged_bytes);
        let versions = self.database.family(Family::Versions);
        for (key, change) in self.staged.changes() {
            let timestamp = layout::timestamp(change.at);
            match change.version() {
                Some(version) => {
                    self.record.clear();
                    version.encode(&mut self.record);
                    batch.put_cf_with_ts(versions, key, timestamp, &self.record);
                }
                None => batch.delete_cf_with_ts(versions, key, timestamp),
            }
        }
        self.record.shrink_to(KEPT_BYTES);
        self.sessions.write_to(&self.database, &mut batch);
        batch.put(STATE_KEY, self.state.encode());
        session_index::put_state(&mut batch, &self.state);
        batch
    }
}

/// Collects the keys that are to be deleted.
struct DeletionCollector<'a> {
    keys: Vec<Bytes>,
    /// Their last versions, if the output contains them.
    prev_kvs: Vec<KeyValue>,
    are_output: bool,
    budget: &'a mut Budget,
}

impl RangeVisitor for DeletionCollector<'_> {
    fn examine(&mut self) -> Result<(), OperationError> {
        Ok(self.budget.charge_key()?)
    }

    fn visit(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
    ) -> Result<ControlFlow<()>, OperationError> {
        self.budget.charge_staged(key, &[])?;
        if self.are_output {
            self.budget.charge_output(key, version.value)?;
            self.prev_kvs.push(view::key_value(key, version));
        }
        self.keys.push(Bytes::copy_from_slice(key));
        Ok(ControlFlow::Continue(()))
    }
}
