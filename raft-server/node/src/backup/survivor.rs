//! A backup from the data of a stopped member.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use raft_core::ports::{
    LogReader, LogStore, SnapshotSource, SnapshotStore, StateMachine, StorageFailure, StoreError,
};
use raft_core::{LogId, LogIndex, Payload, Recovered};
use raft_storage::shared_log::HOST_GROUP;
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStore, OpenError};

use super::error::BackupError;
use crate::capture::CapturedState;
use crate::history::{HistoryId, replaced};
use crate::snapshot_error::SnapshotRequestError;
use crate::witness::is_witness_store;

/// Bytes of entries that are applied as one batch.
const BATCH_BYTES: u64 = 1 << 20;

/// The data of a stopped member whose cluster has lost its quorum for good. Its methods block.
///
/// To recover, [`salvage`](Self::salvage) the survivor with the highest [`last`](Self::last), and restore the result
/// into empty stores with [`NewCluster::from_backup`](crate::NewCluster::from_backup). That begins a new history. Old members
/// that reach it [stop](crate::LeftBehind). The data of the survivor is not changed.
///
/// Writes that only the lost members had are lost.
pub struct Survivor {
    recovered: Recovered,
    reader: Box<dyn LogReader>,
    snapshots: Option<Arc<dyn SnapshotStore>>,
    /// Keeps a node from starting meanwhile. `None` for a group, whose host does that.
    _store: Option<Box<dyn LogStore>>,
}

/// A captured state, and the state machine whose files it may need.
struct Salvaged<M> {
    source: Box<dyn SnapshotSource>,
    _machine: M,
}

impl Survivor {
    /// The survivor with this log. Add its [`snapshots`](Self::snapshots), if it has a store for them.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn new(mut log: impl LogStore) -> Result<Self, BackupError> {
        let (recovered, reader) = (log.recover()?, log.reader());
        Ok(Self { recovered, reader, snapshots: None, _store: Some(Box::new(log)) })
    }

    /// The survivor whose stores are files, in `log` and `snapshots` of a directory, as with `Node::over_quic_with`.
    ///
    /// # Errors
    /// When the directory has no such log, or its node runs.
    pub fn in_directory(directory: impl AsRef<Path>) -> Result<Self, BackupError> {
        let directory = directory.as_ref();
        let failed = |reason: &str| BackupError::file(directory, &reason);
        let unusable = |error: OpenError| failed(&StorageFailure::of(error).reason);
        let (log, snapshots) = (directory.join("log"), directory.join("snapshots"));
        let identity = FileLogStore::identity_of(&log).map_err(unusable)?;
        let identity =
            identity.ok_or_else(|| failed("it has no log: name the directory of a node"))?;
        if identity.group == HOST_GROUP {
            return Err(failed(
                "it is the directory of a host of groups: use `GroupHost::salvage`",
            ));
        }
        let log = FileLogStore::open(log, identity, FileLogOptions::default()).map_err(unusable)?;
        let survivor = Self::new(log)?;
        if !snapshots.exists() {
            return Ok(survivor);
        }
        Ok(survivor.snapshots(FileSnapshotStore::open(snapshots, identity).map_err(unusable)?))
    }

    /// The member of a group on a host.
    #[must_use]
    pub fn hosted(
        recovered: Recovered,
        reader: Box<dyn LogReader>,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Self {
        Self { recovered, reader, snapshots: Some(snapshots), _store: None }
    }

    /// Its snapshot store.
    #[must_use]
    pub fn snapshots(mut self, store: impl SnapshotStore) -> Self {
        self.snapshots = Some(Arc::new(store));
        self
    }

    /// The identity of its history, if it has one. A node that has lost its data and begun anew has another one, and is no
    /// survivor.
    #[must_use]
    pub fn history(&self) -> Option<HistoryId> {
        HistoryId::all_in(&self.recovered).first().copied()
    }

    /// The last entry of its log. In one [history](Self::history), the survivor with the highest one has every acknowledged
    /// write that any of them has.
    #[must_use]
    pub fn last(&self) -> LogId {
        self.recovered.terms.last()
    }

    /// Returns the state after every entry of the log, also those that the member did not know to be committed: they may
    /// have been acknowledged.
    ///
    /// `machine` is the state machine of the member, opened as for a start; its data stays. The entries are applied to
    /// `scratch`, another one that is empty. For a state machine in memory, pass two new ones.
    ///
    /// # Errors
    /// When the member has no data, `scratch` has some, or a store or a state machine fails.
    pub fn salvage(
        mut self,
        mut machine: impl StateMachine,
        mut scratch: impl StateMachine,
    ) -> Result<CapturedState, BackupError> {
        if self.snapshots.as_deref().is_some_and(is_witness_store) {
            return Err(SnapshotRequestError::Witness.into());
        }
        let last = self.last();
        let has_data = self.has_data();
        let membership = self.recovered.memberships.last().cloned().filter(|_| has_data);
        let (index, membership) = membership.ok_or(BackupError::NoData)?;
        if let used @ LogIndex(1..) = scratch.applied()? {
            return Err(BackupError::ScratchNotEmpty(used));
        }
        let (mut applied, mut state) = self.beginning(&mut machine)?;
        scratch.restore(applied, &mut *state)?;
        while applied.index < last.index {
            applied = self.apply_batch(applied.index.next(), last.index, &mut scratch)?;
        }
        let source = Box::new(Salvaged { source: scratch.capture()?, _machine: scratch });
        let membership = (index, replaced::salvaged(&self.recovered, membership));
        Ok(CapturedState { last, membership, source })
    }

    /// Whether the log has more than a bootstrap writes, and than leaders append by themselves.
    fn has_data(&self) -> bool {
        let Recovered { terms, memberships, .. } = &self.recovered;
        let is_command = |index: LogIndex| {
            terms.term_at(index) == terms.term_at(index.previous())
                && memberships.iter().all(|&(version, _)| version != index)
        };
        // Entry 1 is the first state, or the empty entry of the first leader.
        let mut later = (2..=self.last().index.get()).map(LogIndex);
        later.any(|index| terms.base() != LogId::ORIGIN || is_command(index))
    }

    /// The state that the log continues, and its last entry.
    fn beginning(
        &mut self,
        machine: &mut impl StateMachine,
    ) -> Result<(LogId, Box<dyn SnapshotSource>), BackupError> {
        let (applied, terms) = (machine.applied()?, &self.recovered.terms);
        if let Some(term) = terms.term_at(applied) {
            let (mut applied, to) = (LogId::new(term, applied), machine.replays_to());
            terms.term_at(to.max(applied.index)).ok_or(BackupError::Diverged(to))?;
            while applied.index < to {
                applied = self.apply_batch(applied.index.next(), to, machine)?;
            }
            return Ok((applied, machine.capture()?));
        }
        let diverged = || BackupError::Diverged(applied);
        let store = self.snapshots.as_ref().filter(|_| applied < terms.base().index);
        let store = store.ok_or_else(diverged)?;
        let latest = store.list().into_iter().rfind(|it| terms.contains(it.last));
        let latest = latest.ok_or_else(diverged)?.last;
        Ok((latest, store.open(latest)?.ok_or_else(diverged)?))
    }

    /// Applies entries from this index on, and returns the last one.
    fn apply_batch(
        &mut self,
        from: LogIndex,
        to: LogIndex,
        scratch: &mut impl StateMachine,
    ) -> Result<LogId, BackupError> {
        let entries = self.reader.read(from, to, BATCH_BYTES)?;
        let missing = || StoreError::Corrupt {
            what: format!("entry {from}"),
            detail: "the log does not return it".to_owned(),
        };
        let last = entries.last().ok_or_else(missing)?.id;
        for entry in &entries {
            if let Payload::Command(command) = &entry.payload {
                let failed = |error| BackupError::Apply { index: entry.index(), error };
                scratch.apply(entry.id, command).map_err(failed)?;
            } else if let Payload::Membership(membership) = &entry.payload {
                scratch.apply_membership(entry.id, membership)?;
            }
        }
        scratch.flush(last)?;
        Ok(last)
    }
}

impl<M: Send> SnapshotSource for Salvaged<M> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        self.source.read(buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        self.source.size_estimate()
    }
}

impl fmt::Debug for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Survivor").field("last", &self.last()).finish_non_exhaustive()
    }
}
