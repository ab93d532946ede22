//! An engine for shards that are values in memory.

use std::marker::PhantomData;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, SnapshotStore, StateDigest, StateMachine,
    StorageFailure,
};
use raft_core::{GroupId, LogId, LogIndex, Membership, Term};
use raft_server_node::SnapshotOptions;
use raft_server_node::typed::{EncodingError, Versioned};
use raft_storage::{MemSnapshotStores, SnapshotStores};
use serde::{Deserialize, Serialize};

use super::engine::{ShardEngine, ShardMachine, StoredShard, Transition};
use super::format::{MAGIC, decode, encode};
use super::keys::KeyRange;
use super::managed::ManagedEngine;
use super::memory_state::MemoryState;
use super::shard::Shard;
use crate::host::GroupHost;
use crate::parts::Parts;
use crate::registry::CHECKPOINTS;
use crate::unpoisoned::lock;

/// A write up to this size needs no more space than a batch of the log, so it is never refused.
const UNCHECKED_BYTES_MAX: usize = 64 << 10;

/// The words of `SnapshotError::Corrupt`. A reader passes on only the text of its error.
const DAMAGED: &str = " is damaged: ";

/// Whether a checkpoint has other bytes than were written. A disk that fails to read it is no damage, nor is a later format.
pub(super) fn is_damage(error: &StorageFailure) -> bool {
    error.reason.contains(DAMAGED)
}

const NO_ROOM: &str = "free space and recover it, or move it away";

/// Whether a checkpoint was refused before anything was written.
pub(super) fn lacks_room(error: &StorageFailure) -> bool {
    error.reason.ends_with(NO_ROOM)
}

/// Keeps each shard in memory, with a checkpoint in the host's snapshot stores. `M` is a [`MemoryShard`](super::MemoryShard), or
/// for a rolling upgrade of [managed](super::Shards::open_managed) shards an [`Upgrade`](raft_server_node::typed::Upgrade) of two.
///
/// Each step of an operation and each membership writes the whole shard, which applies no command meanwhile. So it suits
/// small shards. A shard stops if the checkpoint of a step would leave less than a quarter of the disk's reserve.
#[derive(Debug)]
pub struct MemoryEngine<M> {
    checkpoints: Checkpoints,
    shard: PhantomData<fn(M)>,
}

#[derive(Clone, Debug)]
enum Checkpoints {
    OfHost(Weak<Parts>),
    Scratch(Arc<MemSnapshotStores>),
}

#[derive(Serialize, Deserialize)]
struct Checkpoint {
    applied: LogIndex,
    record: Vec<u8>,
    state: Vec<u8>,
}

/// A checkpoint, and that of another shard which belongs to the same atomic write.
type Written = (Checkpoint, Option<(GroupId, Checkpoint)>);

struct MemoryMachine<M: MemoryState> {
    checkpoints: Checkpoints,
    group: GroupId,
    state: M::Machine,
}

impl<M: MemoryState> MemoryEngine<M> {
    /// The engine of this host.
    #[must_use]
    pub fn new(host: &GroupHost) -> Self {
        const {
            let has_context = <M::Machine as Versioned>::CONTEXT_SINCE.is_some();
            assert!(
                !has_context,
                "a shard has no context: the shards of a merge would have different times"
            );
        }
        Self { checkpoints: Checkpoints::OfHost(Arc::downgrade(host.parts())), shard: PhantomData }
    }
}

impl<M: MemoryState> ShardEngine for MemoryEngine<M> {
    fn list(&self) -> Result<Vec<GroupId>, StorageFailure> {
        for group in self.checkpoints.groups()? {
            match self.checkpoints.read(group) {
                Ok(Some(written)) => self.checkpoints.complete(group, written)?,
                // Any other error may hide a write that has to be completed before a shard starts.
                Err(error) if !is_damage(&error) => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        self.checkpoints.groups()
    }

    fn stored(&self, group: GroupId) -> Result<Option<StoredShard>, StorageFailure> {
        Ok(self
            .checkpoints
            .read(group)?
            .map(|(it, _)| StoredShard { applied: it.applied, record: it.record }))
    }

    fn open(&self, group: GroupId) -> Result<Box<dyn ShardMachine>, StorageFailure> {
        let state = self.checkpoints.state::<M>(group)?.unwrap_or_else(|| M::empty(0));
        Ok(Box::new(MemoryMachine::<M> { checkpoints: self.checkpoints.clone(), group, state }))
    }

    fn remove(&self, group: GroupId, _keys: Option<&KeyRange>) -> Result<(), StorageFailure> {
        // In ascending order, so that a crash leaves no earlier checkpoint alone.
        self.checkpoints
            .store(group)?
            .remove_before(LogIndex(u64::MAX))
            .map_err(StorageFailure::of)?;
        self.checkpoints.stores()?.remove(group, CHECKPOINTS).map_err(StorageFailure::of)
    }

    fn scratch(&self) -> Result<Box<dyn ShardEngine>, StorageFailure> {
        let checkpoints = Checkpoints::Scratch(Arc::new(MemSnapshotStores::new()));
        Ok(Box::new(Self { checkpoints, shard: PhantomData }))
    }
}

impl<M: MemoryState> ManagedEngine for MemoryEngine<M> {
    const VERSION_MAX: u32 = M::Machine::VERSION_MAX;

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        M::Machine::check(version, command)
    }

    fn capture_empty(version: u32) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        M::empty(version).capture()
    }
}

impl<M: MemoryState> ShardMachine for MemoryMachine<M> {
    fn execute(&mut self, id: LogId, command: &Bytes, _: &Shard) -> Result<Bytes, ApplyError> {
        self.state.apply(id, command)
    }

    fn answer(&mut self, query: &Bytes, _: &Shard) -> Result<Bytes, QueryError> {
        self.state.query(query)
    }

    fn commit(&mut self, _applied: LogIndex) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn store(
        &mut self,
        own: StoredShard,
        transition: Transition<'_>,
    ) -> Result<(), StorageFailure> {
        let (other, mut state) = match transition {
            Transition::None => (None, M::empty(0)),
            Transition::Split { child, keys } => {
                (Some(child), M::split_machine(&mut self.state, &keys.start))
            }
            Transition::Merge { source } => {
                let lost =
                    || StorageFailure::of(format!("the checkpoint of shard {} is lost", source.0));
                let next = self.checkpoints.state::<M>(source.0)?.ok_or_else(lost)?;
                M::append_machine(&mut self.state, next)?;
                (Some(source), M::empty(0))
            }
            Transition::Restore { data, source, .. } => {
                self.state.restore(LogId::ORIGIN, data)?;
                (source, M::empty(0))
            }
        };
        let other = other.map(|(group, it)| Checkpoint::of(it, &mut state).map(|it| (group, it)));
        let written = (Checkpoint::of(own, &mut self.state)?, other.transpose()?);
        self.checkpoints.check_space(self.group, &written)?;
        self.checkpoints.write(self.group, &written)?;
        self.checkpoints.complete(self.group, written)
    }

    fn capture(&mut self, _: &KeyRange) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.state.capture()
    }

    fn state_version(&self) -> u32 {
        self.state.version()
    }

    fn upgrade(&mut self) -> Result<(), StorageFailure> {
        self.state.upgrade(LogId::ORIGIN).map_err(StorageFailure::of)
    }

    fn state_digest(&mut self, _: &KeyRange) -> Result<Option<StateDigest>, StorageFailure> {
        self.state.state_digest()
    }
}

impl Checkpoint {
    fn of(stored: StoredShard, state: &mut dyn StateMachine) -> Result<Self, StorageFailure> {
        let state = state.capture()?.read_to_end(usize::MAX)?;
        Ok(Self { applied: stored.applied, record: stored.record, state })
    }
}

impl Checkpoints {
    fn groups(&self) -> Result<Vec<GroupId>, StorageFailure> {
        let all = self.stores()?.list().map_err(StorageFailure::of)?;
        Ok(all.into_iter().filter(|it| it.1 == CHECKPOINTS).map(|it| it.0).collect())
    }

    fn state<M: MemoryState>(&self, group: GroupId) -> Result<Option<M::Machine>, StorageFailure> {
        let Some((checkpoint, _)) = self.read(group)? else { return Ok(None) };
        let mut state = M::empty(0);
        state.restore(LogId::ORIGIN, &mut Bytes::from(checkpoint.state))?;
        Ok(Some(state))
    }

    fn read(&self, group: GroupId) -> Result<Option<Written>, StorageFailure> {
        let store = self.store(group)?;
        let reader =
            store.latest().map(|it| store.open(it.last)).transpose().map_err(StorageFailure::of)?;
        let Some(mut reader) = reader.flatten() else { return Ok(None) };
        let bytes = reader.read_to_end(usize::MAX)?;
        if !bytes.starts_with(MAGIC) {
            return Err(StorageFailure::of(format!("shard {group}{DAMAGED}this is no checkpoint")));
        }
        Ok(Some(decode(&bytes)?.0))
    }

    /// A refusal stops one shard, and a full disk would stop the host. Two checkpoints in one write are written twice.
    fn check_space(&self, group: GroupId, (own, other): &Written) -> Result<(), StorageFailure> {
        let size = |it: &Checkpoint| it.state.len() + it.record.len();
        let bytes = other.as_ref().map_or_else(|| size(own), |(_, it)| 2 * (size(own) + size(it)));
        let Self::OfHost(parts) = self else { return Ok(()) };
        let Some(parts) = parts.upgrade().filter(|_| bytes > UNCHECKED_BYTES_MAX) else {
            return Ok(());
        };
        let options = (parts.snapshot_options)(SnapshotOptions::shared(self.store(group)?));
        options.check_reserved_space(bytes as u64).map_err(|error| {
            StorageFailure::of(format!(
                "no checkpoint of shard {group} is written ({error}): {NO_ROOM}"
            ))
        })
    }

    /// Moves the checkpoint of the other shard to its own store. Neither shard writes before that has ended.
    fn complete(&self, group: GroupId, (own, other): Written) -> Result<(), StorageFailure> {
        let Some((other, checkpoint)) = other else { return Ok(()) };
        self.write(other, &(checkpoint, None))?;
        self.write(group, &(own, None))
    }

    /// Checkpoints are numbered. So the next one replaces a write that has failed, if that has reached the disk.
    fn write(&self, group: GroupId, written: &Written) -> Result<(), StorageFailure> {
        let store = self.store(group)?;
        let number = store.latest().map_or(LogIndex::ZERO, |it| it.last.index).next();
        let write = || {
            let membership = (LogIndex::ZERO, Membership::default());
            let mut writer = store.create(LogId::new(Term(1), number), membership)?;
            writer.write(&encode(written))?;
            writer.finish()?;
            store.remove_before(number)
        };
        write().map_err(StorageFailure::of)
    }

    fn store(&self, group: GroupId) -> Result<Arc<dyn SnapshotStore>, StorageFailure> {
        self.stores()?.of_group(group, CHECKPOINTS).map_err(StorageFailure::of)
    }

    fn stores(&self) -> Result<Arc<dyn SnapshotStores>, StorageFailure> {
        let stores = match self {
            Self::OfHost(parts) => parts.upgrade().and_then(|it| lock(&it.snapshots).clone()),
            Self::Scratch(stores) => Some(Arc::clone(stores) as Arc<dyn SnapshotStores>),
        };
        stores.ok_or_else(|| StorageFailure::of("the host has stopped"))
    }
}
