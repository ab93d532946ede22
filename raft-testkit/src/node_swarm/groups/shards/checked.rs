//! Checks what the library does to an engine, and lets its writes fail.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StorageFailure};
use raft_core::{GroupId, LogId, LogIndex, NodeId};
use raft_server_groups::shards::{
    KeyRange, Shard, ShardEngine, ShardMachine, StoredShard, Transition,
};
use raft_server_node::typed::decode;

use crate::node_swarm::groups::statistics::GroupStatistics;
use crate::node_swarm::shared::Shared;
use crate::simulation::{Machine, SIMULATED_FAULT};

pub(super) const ONE_OWNER: &str = "each key has one owner";

/// What all hosts of a run have done.
pub(super) struct Ledger {
    pub(super) world: Arc<Shared>,
    state: Mutex<LedgerState>,
}

#[derive(Default)]
pub(super) struct LedgerState {
    pub(super) statistics: GroupStatistics,
    /// For each key and place in its list: the number, and the epoch and the group of the shard that has appended it.
    pub(super) appended: BTreeMap<(u8, u64), (u64, u64, GroupId)>,
}

/// One process of a host.
pub(super) struct Process {
    pub(super) node: NodeId,
    pub(super) machine: Arc<Machine>,
    pub(super) ledger: Arc<Ledger>,
    /// Whether a write has failed that may have taken effect.
    pub(super) needs_restart: AtomicBool,
}

pub(super) struct CheckedEngine(pub(super) Box<dyn ShardEngine>, pub(super) Arc<Process>);

/// With the keys of its shard, if it has executed a command since they have last changed.
struct CheckedMachine(Box<dyn ShardMachine>, Arc<Process>, GroupId, Option<KeyRange>);

impl Ledger {
    pub(super) fn new(world: &Arc<Shared>) -> Self {
        Self { world: Arc::clone(world), state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LedgerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self, kind: &'static str) {
        self.state().statistics.add(kind, 1);
    }

    pub(super) fn list(&self, key: u8) -> Vec<u64> {
        self.state().appended.range((key, 0)..=(key, u64::MAX)).map(|(_, it)| it.0).collect()
    }

    fn on_appended(&self, (key, number): (u8, u64), place: u64, shard: &Shard) {
        let (now, appended) = ((number, shard.epoch, shard.group), &mut self.state().appended);
        let known = *appended.entry((key, place)).or_insert(now);
        let before = appended.get(&(key, place - 1));
        let follows = before.is_none_or(|it| it.1 < now.1 || (it.1, it.2) == (now.1, now.2));
        if known != now || !follows || !shard.keys.contains(&[key]) {
            let observed = format!(
                "place {place} of key {key} gets {now:?}, has {known:?}, and follows {before:?}"
            );
            self.world.violate(ONE_OWNER, &observed);
        }
    }
}

impl Process {
    /// Makes a synced write. One in so many fails or crashes the process, before or after it takes effect.
    fn write(
        &self,
        count: u64,
        write: impl FnOnce() -> Result<(), StorageFailure>,
    ) -> Result<(), StorageFailure> {
        let world = &self.ledger.world;
        if world.faults_ended() || !world.one_in(count) {
            return write().inspect_err(|_| self.needs_restart.store(true, Ordering::Relaxed));
        }
        world.log(format_args!("host {}: a write of its engine fails", self.node));
        self.ledger.count("faults of engines");
        if world.one_in(2) {
            self.needs_restart.store(true, Ordering::Relaxed);
            write()?;
        }
        if world.one_in(2) {
            self.machine.crash();
        }
        Err(StorageFailure::of(SIMULATED_FAULT))
    }
}

impl ShardEngine for CheckedEngine {
    fn list(&self) -> Result<Vec<GroupId>, StorageFailure> {
        self.0.list()
    }

    fn stored(&self, group: GroupId) -> Result<Option<StoredShard>, StorageFailure> {
        self.0.stored(group)
    }

    fn open(&self, group: GroupId) -> Result<Box<dyn ShardMachine>, StorageFailure> {
        Ok(Box::new(CheckedMachine(self.0.open(group)?, Arc::clone(&self.1), group, None)))
    }

    fn remove(&self, group: GroupId, keys: Option<&KeyRange>) -> Result<(), StorageFailure> {
        self.1
            .ledger
            .world
            .log(format_args!("host {} removes shard {group} with {keys:?}", self.1.node));
        self.1.write(20, || self.0.remove(group, keys))
    }
}

impl ShardMachine for CheckedMachine {
    fn execute(&mut self, id: LogId, command: &Bytes, shard: &Shard) -> Result<Bytes, ApplyError> {
        let output = self.0.execute(id, command, shard)?;
        let (command, place) =
            decode(command).ok().zip(decode(&output).ok()).expect("it was executed");
        self.1.ledger.on_appended(command, place, shard);
        self.3 = Some(shard.keys.clone());
        Ok(output)
    }

    fn answer(&mut self, query: &Bytes, shard: &Shard) -> Result<Bytes, QueryError> {
        self.0.answer(query, shard)
    }

    fn commit(&mut self, applied: LogIndex) -> Result<(), StorageFailure> {
        self.0.commit(applied)
    }

    fn store(
        &mut self,
        own: StoredShard,
        transition: Transition<'_>,
    ) -> Result<(), StorageFailure> {
        let Self(inner, process, group, keys) = self;
        let (kind, other) = match &transition {
            Transition::None => return process.write(200, || inner.store(own, transition)),
            Transition::Split { child, .. } => ("applied splits", Some(child.0)),
            Transition::Merge { source } => ("applied merges", Some(source.0)),
            Transition::Restore { source: Some(it), .. } => ("snapshots over merges", Some(it.0)),
            Transition::Restore { source: None, .. } => ("snapshots", None),
        };
        if let (Some(held), Transition::Restore { cleared, .. }) = (keys.take(), &transition)
            && !cleared.covers(&held)
        {
            let observed = format!("shard {group} has {held:?}, and clears {cleared:?}");
            process.ledger.world.violate("a snapshot replaces all data of its shard", &observed);
        }
        process.ledger.count(kind);
        process.ledger.world.log(format_args!(
            "host {}, shard {group} at {}: {kind}, {other:?}",
            process.node, own.applied
        ));
        process.write(15, || inner.store(own, transition))
    }

    fn capture(&mut self, keys: &KeyRange) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.0.capture(keys)
    }
}
