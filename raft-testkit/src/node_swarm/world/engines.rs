//! The data of the runs: a list of numbers for each key, in memory or in one engine for all shards of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StorageFailure};
use raft_core::{GroupId, LogId, LogIndex};
use raft_server_groups::shards::{
    KeyRange, ManagedEngine, MemoryShard, Shard, ShardEngine, ShardMachine, StoredShard, Transition,
};
use raft_server_node::typed::{EncodingError, TypedMachine, Upgrade, Versioned, decode, encode};
use serde::{Deserialize, Serialize};

/// The keys are the single bytes below this.
pub(super) const KEYS: u8 = 8;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Lists(BTreeMap<u8, Vec<u64>>);

/// The next version of the lists. Its snapshots differ, and its commands do the same.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LaterLists(bool, Lists);

/// The place of a number in its list, from 1.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Appended {
    pub(super) key: u8,
    pub(super) number: u64,
    pub(super) place: u64,
}

/// One key space for all shards of a host. Clones are the same engine.
#[derive(Clone, Default)]
pub(super) struct SharedEngine(Arc<Mutex<Disk>>);

#[derive(Default)]
struct Disk {
    written: Contents,
    synced: Contents,
}

#[derive(Clone, Default)]
struct Contents {
    lists: Lists,
    shards: BTreeMap<GroupId, StoredShard>,
    /// The shards that have switched to the later version.
    upgraded: BTreeSet<GroupId>,
    outputs: BTreeMap<(GroupId, LogIndex), Bytes>,
}

struct SharedMachine {
    engine: SharedEngine,
    group: GroupId,
    staged: Lists,
    staged_outputs: BTreeMap<(GroupId, LogIndex), Bytes>,
    is_upgraded: bool,
}

impl TypedMachine for Lists {
    /// Appends a number to the list of a key. The text only takes room in the log.
    type Command = (u8, u64, String);
    type Output = Appended;
    type Query = u8;
    type Answer = Vec<u64>;

    fn execute(&mut self, (key, number, _): Self::Command) -> Appended {
        let list = self.0.entry(key).or_default();
        list.push(number);
        Appended { key, number, place: list.len() as u64 }
    }

    fn answer(&self, key: u8) -> Vec<u64> {
        self.0.get(&key).cloned().unwrap_or_default()
    }
}

impl MemoryShard for Lists {
    fn split_off(&mut self, at: &[u8]) -> Self {
        Self(self.0.split_off(&at[0]))
    }

    fn append(&mut self, next: Self) {
        self.0.extend(next.0);
    }
}

impl TypedMachine for LaterLists {
    const STATE_VERSION: u32 = 2;
    type Command = (u8, u64, String);
    type Output = Appended;
    type Query = u8;
    type Answer = Vec<u64>;

    fn execute(&mut self, command: Self::Command) -> Appended {
        self.1.execute(command)
    }

    fn answer(&self, key: u8) -> Vec<u64> {
        self.1.answer(key)
    }
}

impl MemoryShard for LaterLists {
    fn split_off(&mut self, at: &[u8]) -> Self {
        self.1.split_off(at).into()
    }

    fn append(&mut self, next: Self) {
        self.1.append(next.1);
    }
}

impl From<Lists> for LaterLists {
    fn from(lists: Lists) -> Self {
        Self(true, lists)
    }
}

impl SharedEngine {
    pub(super) fn lose_unsynced(&self) {
        let disk = &mut *self.disk();
        disk.written = disk.synced.clone();
    }

    /// The keys with data.
    pub(super) fn keys(&self) -> Vec<u8> {
        self.disk().written.lists.0.keys().copied().collect()
    }

    fn sync_after<T>(&self, write: impl FnOnce(&mut Contents) -> T) -> T {
        let disk = &mut *self.disk();
        let result = write(&mut disk.written);
        disk.synced = disk.written.clone();
        result
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ShardEngine for SharedEngine {
    fn list(&self) -> Result<Vec<GroupId>, StorageFailure> {
        Ok(self.sync_after(|it| it.shards.keys().copied().collect()))
    }

    fn stored(&self, group: GroupId) -> Result<Option<StoredShard>, StorageFailure> {
        Ok(self.disk().written.shards.get(&group).cloned())
    }

    fn open(&self, group: GroupId) -> Result<Box<dyn ShardMachine>, StorageFailure> {
        let is_upgraded = self.disk().written.upgraded.contains(&group);
        let (engine, (staged, staged_outputs)) = (self.clone(), Default::default());
        Ok(Box::new(SharedMachine { engine, group, staged, staged_outputs, is_upgraded }))
    }

    fn remove(&self, group: GroupId, keys: Option<&KeyRange>) -> Result<(), StorageFailure> {
        self.sync_after(|it| {
            it.lists.0.retain(|&key, _| keys.is_none_or(|keys| !keys.contains(&[key])));
            it.shards.remove(&group);
            it.upgraded.remove(&group);
        });
        Ok(())
    }

    fn scratch(&self) -> Result<Box<dyn ShardEngine>, StorageFailure> {
        Ok(Box::new(Self::default()))
    }
}

impl ManagedEngine for SharedEngine {
    const VERSION_MAX: u32 = LaterLists::STATE_VERSION;

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        Upgrade::<Lists, LaterLists>::check(version, command)
    }

    fn capture_empty(_: u32) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(encode(&Lists::default()).map_err(StorageFailure::of)?))
    }
}

impl ShardMachine for SharedMachine {
    fn execute(&mut self, _: LogId, command: &Bytes, _: &Shard) -> Result<Bytes, ApplyError> {
        let key = command[0];
        self.staged.0.entry(key).or_insert_with(|| self.engine.disk().written.lists.answer(key));
        self.staged.execute_encoded(command)
    }

    fn answer(&mut self, query: &Bytes, _: &Shard) -> Result<Bytes, QueryError> {
        self.engine.disk().written.lists.answer_encoded(query)
    }

    fn commit(&mut self, applied: LogIndex) -> Result<(), StorageFailure> {
        let written = &mut self.engine.disk().written;
        written.lists.0.append(&mut self.staged.0);
        written.outputs.append(&mut self.staged_outputs);
        written.shards.entry(self.group).and_modify(|it| it.applied = applied);
        Ok(())
    }

    fn store(
        &mut self,
        own: StoredShard,
        transition: Transition<'_>,
    ) -> Result<(), StorageFailure> {
        self.engine.sync_after(|it| {
            let other = match transition {
                Transition::None => None,
                Transition::Split { child: other, .. } | Transition::Merge { source: other } => {
                    Some(other)
                }
                Transition::Restore { cleared, data, source, version } => {
                    self.is_upgraded = version == LaterLists::STATE_VERSION;
                    self.staged =
                        decode(&data.read_to_end(usize::MAX)?).map_err(StorageFailure::of)?;
                    it.lists.0.retain(|&key, _| !cleared.contains(&[key]));
                    source
                }
            };
            it.lists.0.append(&mut self.staged.0);
            self.staged_outputs.clear();
            it.outputs.retain(|(group, _), _| *group != self.group);
            for (group, stored) in other.into_iter().chain([(self.group, own)]) {
                it.shards.insert(group, stored);
                it.upgraded.extend(self.is_upgraded.then_some(group));
            }
            Ok(())
        })
    }

    fn capture(&mut self, keys: &KeyRange) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        let mut lists = self.engine.disk().written.lists.clone();
        lists.0.retain(|&key, _| keys.contains(&[key]));
        Ok(Box::new(encode(&lists).map_err(StorageFailure::of)?))
    }

    fn state_version(&self) -> u32 {
        1 + u32::from(self.is_upgraded)
    }

    fn upgrade(&mut self) -> Result<(), StorageFailure> {
        self.is_upgraded = true;
        Ok(())
    }

    fn keep_output(&mut self, index: LogIndex, output: &[u8]) {
        self.staged_outputs.insert((self.group, index), Bytes::copy_from_slice(output));
    }

    fn kept_output(&mut self, index: LogIndex) -> Option<Bytes> {
        self.engine.disk().written.outputs.get(&(self.group, index)).cloned()
    }
}
