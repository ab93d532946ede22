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
use raft_server_node::typed::{InMemory, TypedMachine};
use raft_storage::SnapshotStores;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::engine::{ShardEngine, ShardMachine, StoredShard, Transition};
use super::format::{MAGIC, decode, encode};
use super::keys::KeyRange;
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

/// The data of one shard in a [`MemoryEngine`]. The default has no data. Requests and results are
/// [encoded](raft_server_node::typed::encode). [`TypedMachine::apply_membership`] is not called.
pub trait MemoryShard: TypedMachine + Default + Serialize + DeserializeOwned {
    /// Removes and returns the data of the keys from `at` on.
    #[must_use]
    fn split_off(&mut self, at: &[u8]) -> Self;

    /// Adds the data of the next shard.
    fn append(&mut self, next: Self);
}

/// Keeps each shard in memory, with a checkpoint in the host's snapshot stores.
///
/// Each step of an operation and each membership writes the whole shard, which applies no command meanwhile. So it suits
/// small shards. A shard stops if its checkpoint would leave less than a quarter of the disk's reserve.
#[derive(Debug)]
pub struct MemoryEngine<M> {
    checkpoints: Checkpoints,
    shard: PhantomData<fn(M)>,
}

#[derive(Clone, Debug)]
struct Checkpoints(Weak<Parts>);

#[derive(Serialize, Deserialize)]
struct Checkpoint {
    applied: LogIndex,
    record: Vec<u8>,
    state: Vec<u8>,
}

/// A checkpoint, and that of another shard which belongs to the same atomic write.
type Written = (Checkpoint, Option<(GroupId, Checkpoint)>);

struct MemoryMachine<M> {
    checkpoints: Checkpoints,
    group: GroupId,
    state: InMemory<M>,
}

impl<M: MemoryShard> MemoryEngine<M> {
    /// The engine of this host.
    #[must_use]
    pub fn new(host: &GroupHost) -> Self {
        Self { checkpoints: Checkpoints(Arc::downgrade(host.parts())), shard: PhantomData }
    }
}

impl<M: MemoryShard> ShardEngine for MemoryEngine<M> {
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
        let state = InMemory(self.checkpoints.state::<M>(group)?.unwrap_or_default());
        Ok(Box::new(MemoryMachine { checkpoints: self.checkpoints.clone(), group, state }))
    }

    fn remove(&self, group: GroupId, _keys: Option<&KeyRange>) -> Result<(), StorageFailure> {
        // In ascending order, so that a crash leaves no earlier checkpoint alone.
        self.checkpoints
            .store(group)?
            .remove_before(LogIndex(u64::MAX))
            .map_err(StorageFailure::of)?;
        self.checkpoints.stores()?.remove(group, CHECKPOINTS).map_err(StorageFailure::of)
    }
}

impl<M: MemoryShard> ShardMachine for MemoryMachine<M> {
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
        let (other, state) = match transition {
            Transition::None => (None, M::default()),
            Transition::Split { child, keys } => (Some(child), self.state.0.split_off(&keys.start)),
            Transition::Merge { source } => {
                let lost =
                    || StorageFailure::of(format!("the checkpoint of shard {} is lost", source.0));
                self.state.0.append(self.checkpoints.state(source.0)?.ok_or_else(lost)?);
                (Some(source), M::default())
            }
            Transition::Restore { data, source, .. } => {
                self.state.restore(LogId::ORIGIN, data)?;
                (source, M::default())
            }
        };
        let other =
            other.map(|(group, it)| Checkpoint::of(it, &mut InMemory(state)).map(|it| (group, it)));
        let written = (Checkpoint::of(own, &mut self.state)?, other.transpose()?);
        self.checkpoints.check_space(self.group, &written)?;
        self.checkpoints.write(self.group, &written)?;
        self.checkpoints.complete(self.group, written)
    }

    fn capture(&mut self, _: &KeyRange) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.state.capture()
    }

    fn state_version(&self) -> u32 {
        M::STATE_VERSION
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

    fn state<M: MemoryShard>(&self, group: GroupId) -> Result<Option<M>, StorageFailure> {
        let Some((checkpoint, _)) = self.read(group)? else { return Ok(None) };
        let mut state = InMemory(M::default());
        state.restore(LogId::ORIGIN, &mut Bytes::from(checkpoint.state))?;
        Ok(Some(state.0))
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
        let own_bytes = own.state.len();
        let bytes = other.as_ref().map_or(own_bytes, |(_, it)| 2 * (own_bytes + it.state.len()));
        let Some(parts) = self.0.upgrade().filter(|_| bytes > UNCHECKED_BYTES_MAX) else {
            return Ok(());
        };
        let options = (parts.snapshot_options)(SnapshotOptions::shared(self.store(group)?));
        options.check_reserved_space(bytes as u64).map_err(|error| {
            StorageFailure::of(format!(
                "no checkpoint of shard {group} is written ({error}): free space and recover it, or move it away"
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
        let stores = self.0.upgrade().and_then(|parts| lock(&parts.snapshots).clone());
        stores.ok_or_else(|| StorageFailure::of("the host has stopped"))
    }
}
