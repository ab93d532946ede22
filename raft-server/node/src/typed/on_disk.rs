//! A typed state machine whose state is in a storage engine.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership};

use super::capture::{IncomingState, check_version};
use super::disk_machine::DiskMachine;
use super::requests::{answer_encoded, execute_encoded};
use super::versioned::Versioned;
use crate::encoding::{EncodingError, decode};
use crate::managed::context::{Context, Topic, check_unmanaged};

/// What is applied between two syncs by default. No node requests a snapshot for less.
const UNSYNCED_ENTRIES_MAX: u64 = 1_000;
const UNSYNCED_BYTES_MAX: u64 = 1 << 20;

/// Makes a [`StateMachine`] of a [`DiskMachine`]. It encodes requests, versions captured states, and decides
/// which commits are synced: one now and then, since the log holds the entries until then.
#[derive(Debug)]
pub struct OnDisk<M> {
    machine: M,
    /// The index of the last commit, and of the last one with a sync.
    applied: LogIndex,
    durable: LogIndex,
    /// The bytes of the commands since the last commit, and of the committed ones since the last sync.
    staged_bytes: u64,
    unsynced_bytes: u64,
    unsynced_entries_max: u64,
    unsynced_bytes_max: u64,
    /// A commit has failed. A later sync that succeeds would not prove that the earlier writes are durable.
    failure: Option<StorageFailure>,
}

impl<M: DiskMachine> OnDisk<M> {
    /// Syncs after 1,000 entries or 1 MiB of commands, and at a start, a capture and a restore.
    pub const fn new(machine: M) -> Self {
        Self {
            machine,
            applied: LogIndex::ZERO,
            durable: LogIndex::ZERO,
            staged_bytes: 0,
            unsynced_bytes: 0,
            unsynced_entries_max: UNSYNCED_ENTRIES_MAX,
            unsynced_bytes_max: UNSYNCED_BYTES_MAX,
            failure: None,
        }
    }

    /// Syncs once so many entries, or so many bytes of commands, were applied since the last sync. A restart
    /// after a power failure applies them again.
    #[must_use]
    pub const fn sync_after(mut self, entries: u64, bytes: u64) -> Self {
        self.unsynced_entries_max = entries;
        self.unsynced_bytes_max = bytes;
        self
    }

    /// The state machine.
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    fn commit(&mut self, applied: LogIndex, sync: bool) -> Result<(), StorageFailure> {
        if self.failure.is_none() {
            self.failure = self.machine.commit(applied, sync).err().map(Into::into);
        }
        self.check()?;
        self.applied = applied;
        if sync {
            self.durable = applied;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// A node continues after a failed capture, so the failure of its commit is reported again.
    fn check(&self) -> Result<(), StorageFailure> {
        self.failure.clone().map_or(Ok(()), Err)
    }
}

impl<M: DiskMachine> StateMachine for OnDisk<M> {
    raft_core::without! { replays_to initial_digest defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        check_unmanaged(M::CONTEXT_SINCE.is_some()).and_then(|()| self.open_managed())
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.check().map(|()| self.durable)
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let output = execute_encoded(command, |command| Ok(self.machine.execute(id, command)?))?;
        self.staged_bytes += command.len() as u64;
        Ok(output)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        Ok(self.machine.apply_membership(id, &membership.clone().without_record())?)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.unsynced_bytes += std::mem::take(&mut self.staged_bytes);
        let entries = applied.index.get().saturating_sub(self.durable.get());
        let sync =
            entries >= self.unsynced_entries_max || self.unsynced_bytes >= self.unsynced_bytes_max;
        self.commit(applied.index, sync)
    }

    fn staged_bytes(&self) -> u64 {
        self.staged_bytes.saturating_add(self.machine.staged_bytes())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        answer_encoded(query, |query| Ok(self.machine.answer(query)?))
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        Ok(self.machine.state_digest()?)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        // A node that captures only to compact its log then stores no snapshot.
        if self.durable < self.applied {
            self.commit(self.applied, true)?;
        }
        Ok(self.machine.capture()?.into_source(self.machine.stored_version()))
    }

    fn state_check(&self) -> Option<StateCheck> {
        Some(Arc::new(|_, beginning| check_version(beginning, M::STATE_VERSION)))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.machine.restore(applied.index, IncomingState::new(source, M::STATE_VERSION))?;
        self.commit(applied.index, true)
    }
}

impl<M: DiskMachine> Versioned for OnDisk<M> {
    type Requests = M;
    const VERSION_MAX: u32 = M::STATE_VERSION;
    const IS_ON_DISK: bool = true;
    const CONTEXT_SINCE: Option<u32> = M::CONTEXT_SINCE;

    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        let applied = self.machine.applied()?;
        // After a crash of the process, the last commits may be in the page cache only.
        self.commit(applied, true)?;
        Ok(applied)
    }

    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        let output = execute_encoded(command, |it| Ok(self.machine.execute_in(context, it)?))?;
        self.staged_bytes += command.len() as u64;
        Ok(output)
    }

    fn earliest_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        Ok(self.machine.next_timer()?)
    }

    fn fire_timers(&mut self, context: &mut Context) -> Result<(), ApplyError> {
        Ok(self.machine.on_timers(context)?)
    }

    fn topic_of(query: &[u8]) -> Option<Topic> {
        M::topic(&decode(query).ok()?)
    }

    fn version(&self) -> u32 {
        self.machine.stored_version()
    }

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        let is_known = M::introduced_in(&decode(command)?) <= version;
        is_known.then_some(()).ok_or_else(|| EncodingError::needs_upgrade(version))
    }

    fn upgrade(&mut self, id: LogId) -> Result<(), ApplyError> {
        Ok(self.machine.upgrade(id)?)
    }
}
