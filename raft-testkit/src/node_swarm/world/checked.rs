//! Checks what the library does to an engine, and lets its writes fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateDigest, StorageFailure};
use raft_core::{GroupId, Incarnation, LogId, LogIndex, NodeId};
use raft_server_groups::shards::{
    KeyRange, ManagedEngine, Shard, ShardEngine, ShardMachine, StoredShard, Transition,
};
use raft_server_node::typed::EncodingError;
use serde_json::{Value, json};

use super::ledger::{Ledger, ONE_OWNER};
use crate::simulation::{Machine, SIMULATED_FAULT};
use crate::step_log;

/// The process of a host that has opened an engine.
pub(super) struct EngineUser {
    pub(super) node: NodeId,
    pub(super) machine: Arc<Machine>,
    pub(super) ledger: Arc<Ledger>,
    /// Whether a write has failed that may have taken effect.
    pub(super) needs_restart: AtomicBool,
}

pub(super) struct CheckedEngine<E>(pub(super) E, pub(super) Arc<EngineUser>);

/// With the keys of its shard, if it has executed a command since they have last changed.
struct CheckedMachine(Box<dyn ShardMachine>, Arc<EngineUser>, GroupId, Option<KeyRange>);

impl EngineUser {
    /// Makes a synced write. One in so many fails or crashes the process, before or after it takes effect.
    fn write(
        &self,
        count: u64,
        write: impl FnOnce() -> Result<(), StorageFailure>,
    ) -> Result<(), StorageFailure> {
        let shared = &self.ledger.shared;
        if shared.faults_ended() || !shared.one_in(count) {
            return write().inspect_err(|_| self.needs_restart.store(true, Ordering::Relaxed));
        }
        shared.log(format_args!("host {}: a write of its engine fails", self.node));
        self.ledger.count("faults of engines");
        if shared.one_in(2) {
            self.needs_restart.store(true, Ordering::Relaxed);
            write()?;
        }
        if shared.one_in(2) {
            self.machine.crash();
        }
        Err(StorageFailure::of(SIMULATED_FAULT))
    }

    fn note(&self, event: &str, details: impl FnOnce() -> Value) {
        step_log::note(event, || json!([self.node, self.ledger.later.get().is_some(), details()]));
    }

    /// Stores the records of a transition, and notes them once they are durable.
    fn store(
        &self,
        machine: &mut dyn ShardMachine,
        own: StoredShard,
        transition: Transition<'_>,
    ) -> Result<(), StorageFailure> {
        let (is_snapshot, other) = match &transition {
            Transition::None => (false, None),
            Transition::Split { child: other, .. } | Transition::Merge { source: other } => {
                (false, Some(other.1.clone()))
            }
            Transition::Restore { source, .. } => (true, source.as_ref().map(|it| it.1.clone())),
        };
        machine.store(own.clone(), transition)?;
        self.note("stored", || json!([record(&own), other.as_ref().map(record), is_snapshot]));
        Ok(())
    }
}

/// The first fields of a record (docs/internals/shards.md).
fn record(stored: &StoredShard) -> Value {
    let (_magic, (incarnation, stage, created_at, shard)): (
        [u8; 4],
        (Incarnation, u8, LogIndex, Shard),
    ) = postcard::from_bytes(&stored.record).expect("the library has written the record");
    json!({
        "applied": stored.applied, "incarnation": incarnation, "stage": stage, "created_at": created_at, "shard": shard,
    })
}

impl<E: ShardEngine> ShardEngine for CheckedEngine<E> {
    fn list(&self) -> Result<Vec<GroupId>, StorageFailure> {
        let groups = self.0.list()?;
        self.1.note("listed", || json!(groups));
        Ok(groups)
    }

    fn stored(&self, group: GroupId) -> Result<Option<StoredShard>, StorageFailure> {
        let stored = self.0.stored(group)?;
        self.1.note("loaded", || json!([group, stored.as_ref().map(record)]));
        Ok(stored)
    }

    fn open(&self, group: GroupId) -> Result<Box<dyn ShardMachine>, StorageFailure> {
        Ok(Box::new(CheckedMachine(self.0.open(group)?, Arc::clone(&self.1), group, None)))
    }

    fn remove(&self, group: GroupId, keys: Option<&KeyRange>) -> Result<(), StorageFailure> {
        self.1
            .ledger
            .shared
            .log(format_args!("host {} removes shard {group} with {keys:?}", self.1.node));
        let noted = |&(): &()| self.1.note("removed", || json!(group));
        self.1.write(20, || self.0.remove(group, keys).inspect(noted))
    }

    fn scratch(&self) -> Result<Box<dyn ShardEngine>, StorageFailure> {
        self.0.scratch()
    }
}

impl<E: ManagedEngine> ManagedEngine for CheckedEngine<E> {
    const VERSION_MAX: u32 = E::VERSION_MAX;

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        E::check(version, command)
    }

    fn capture_empty(version: u32) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        E::capture_empty(version)
    }
}

impl ShardMachine for CheckedMachine {
    fn execute(&mut self, id: LogId, command: &Bytes, shard: &Shard) -> Result<Bytes, ApplyError> {
        let output = self.0.execute(id, command, shard)?;
        let EngineUser { node, ledger, .. } = &*self.1;
        let ledger = ledger.of_member(*node, shard.group);
        let key = ledger.on_executed((*node, shard.group), shard.epoch, &output);
        ledger.on_token(&output, shard.fencing_token(id));
        if !shard.keys.contains(&[key]) {
            ledger.shared.violate(ONE_OWNER, &format!("{shard:?} writes to key {key}"));
        }
        self.3 = Some(shard.keys.clone());
        Ok(output)
    }

    fn answer(&mut self, query: &Bytes, shard: &Shard) -> Result<Bytes, QueryError> {
        self.0.answer(query, shard)
    }

    fn commit(&mut self, applied: LogIndex) -> Result<(), StorageFailure> {
        self.1.note("applied", || json!([self.2, applied]));
        self.0.commit(applied)
    }

    fn store(
        &mut self,
        own: StoredShard,
        transition: Transition<'_>,
    ) -> Result<(), StorageFailure> {
        let Self(inner, process, group, keys) = self;
        let (kind, other) = match &transition {
            Transition::None => {
                return process.write(200, || process.store(&mut **inner, own, transition));
            }
            Transition::Split { child, .. } => ("applied splits", Some(child.0)),
            Transition::Merge { source } => ("applied merges", Some(source.0)),
            Transition::Restore { source: Some(it), .. } => ("snapshots over merges", Some(it.0)),
            Transition::Restore { source: None, .. } => ("snapshots", None),
        };
        if let (Some(held), Transition::Restore { cleared, .. }) = (keys.take(), &transition)
            && !cleared.covers(&held)
        {
            let observed = format!("shard {group} has {held:?}, and clears {cleared:?}");
            process.ledger.shared.violate("a snapshot replaces all data of its shard", &observed);
        }
        process.ledger.count(kind);
        if let Transition::Split { child, .. } = &transition {
            process.ledger.on_split(process.node, *group, child.0);
        } else {
            process.ledger.of_member(process.node, *group).state().facts.merged.extend(other);
        }
        process.ledger.shared.log(format_args!(
            "host {}, shard {group} at {}: {kind}, {other:?}",
            process.node, own.applied
        ));
        process.write(15, || process.store(&mut **inner, own, transition))
    }

    fn capture(&mut self, keys: &KeyRange) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.0.capture(keys)
    }

    fn state_version(&self) -> u32 {
        self.0.state_version()
    }

    fn upgrade(&mut self) -> Result<(), StorageFailure> {
        self.1.ledger.count("upgraded members of shards");
        self.0.upgrade()
    }

    fn keep_output(&mut self, index: LogIndex, output: &[u8]) {
        self.0.keep_output(index, output);
    }

    fn kept_output(&mut self, index: LogIndex) -> Option<Bytes> {
        self.0.kept_output(index)
    }

    fn state_digest(&mut self, keys: &KeyRange) -> Result<Option<StateDigest>, StorageFailure> {
        if self.1.ledger.setup.is_managed { self.0.state_digest(keys) } else { Ok(None) }
    }
}
