//! What the shards of one host share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use raft_core::ports::StorageFailure;
use raft_core::{GroupId, Incarnation, NodeId};
use raft_server_node::NodeThread;
use raft_server_node::hosted::Guarded;

use super::engine::ShardEngine;
use super::format::{Fact, Record, ShardNote};
use super::managed::Management;
use super::offers::Offers;
use super::questions::{Question, QuestionId, Questions};
use super::shard::Shard;
use super::table::Table;
use crate::connections::Note;
use crate::parts::Parts;
use crate::registry::Absence;
use crate::unpoisoned::lock;

type Engine = Arc<Guarded<Box<dyn ShardEngine>>>;

pub(super) struct Local {
    pub(super) parts: Arc<Parts>,
    /// Taken when the host stops: a handle must not keep its files from the next start.
    pub(super) engine: Mutex<Option<Engine>>,
    /// `None` if the shards have no sessions.
    pub(super) management: Option<Management>,
    pub(super) table: Mutex<Table>,
    pub(super) questions: Mutex<Questions>,
    pub(super) offers: Mutex<Offers>,
}

impl Local {
    pub(super) fn new(
        parts: &Arc<Parts>,
        engine: Box<dyn ShardEngine>,
        management: Option<Management>,
    ) -> Arc<Self> {
        let engine = Arc::new(Guarded::new(engine, parts.directories()));
        let (parts, engine) = (Arc::clone(parts), Mutex::new(Some(engine)));
        let (table, questions, offers) = Default::default();
        Arc::new(Self { parts, engine, management, table, questions, offers })
    }

    /// This host and those that are listed, ascending.
    pub(super) fn hosts(&self) -> BTreeSet<NodeId> {
        self.parts.watcher.wires.listed_peers().into_iter().chain([self.node()]).collect()
    }

    /// The task of the shards answers it.
    pub(super) fn on_question(&self, id: QuestionId, question: Question) {
        lock(&self.questions).on_question(id, question);
        self.table().has_due.notify_one();
    }

    pub(super) fn is_connected(&self, host: NodeId) -> bool {
        host == self.node() || self.parts.watcher.with(|it| it.is_connected(host))
    }

    pub(super) fn node(&self) -> NodeId {
        self.parts.identity.node
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }

    pub(super) fn record(&self, group: GroupId) -> Option<Record> {
        self.table().members.get(&group).map(|member| member.record.clone())
    }

    /// What the member on this host has applied, once its shard has had a leader.
    pub(super) fn fact(&self, group: GroupId) -> Option<Fact> {
        // The description is read second, so that it is no older than the index.
        let handle = self.parts.registry.handle(group);
        let applied = handle.as_ref().map(|it| it.applied_index()).unwrap_or_default();
        let is_of_follower = handle.is_none_or(|it| it.leadership().leader != Some(self.node()));
        let table = self.table();
        table.shard(group)?.history?;
        let fact = Some(&table.members.get(&group)?.record).filter(|it| !it.is_replaced())?.fact();
        Some(Fact { applied: applied.max(fact.applied), is_of_follower, ..fact })
    }

    /// Whether a new member may have this id.
    pub(super) fn is_vacant(&self, table: &Table, group: GroupId) -> bool {
        !(table.members.contains_key(&group)
            || table.damaged.contains(&group)
            || table.unborn.contains_key(&group)
            || matches!(self.parts.registry.absence(group), Absence::NotRunning))
    }

    /// The incarnation of a new member: the pinned one, unless that belongs to another disk or to a destroyed member.
    /// `parent` is the incarnation of the member that splits it off.
    pub(super) fn incarnation_in(&self, shard: &Shard, parent: Option<Incarnation>) -> Incarnation {
        let registry = &self.parts.registry;
        let unused = registry.identity_of(shard.group).incarnation;
        let is_own = |&it: &Incarnation| Some(it) == parent || registry.is_of_this_disk(it);
        let own = shard.incarnation(self.node()).filter(is_own);
        own.map_or(unused, |pinned| pinned.max(unused))
    }

    pub(super) fn send(&self, to: NodeId, note: &ShardNote) {
        if to != self.node() {
            // Notes are repeated for as long as they matter.
            let _ = self.parts.watcher.wires.send_note(to, &Note::Shards(note.encode()));
        }
    }

    /// The engine, if the directories of the host are still in place: its calls open and remove shards. May block.
    pub(super) fn engine(&self) -> Result<Engine, StorageFailure> {
        let engine = lock(&self.engine).clone();
        let engine = engine.ok_or_else(|| StorageFailure::of("the host has stopped"))?;
        engine.check().map_err(StorageFailure::of)?;
        Ok(engine)
    }

    /// Makes a call that may block for long, such as one that reads or writes a whole shard.
    pub(super) async fn work<T: Send + 'static, E: From<StorageFailure> + Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let called = self.parts.machine.call(NodeThread::Snapshot, None, work);
        called.await.map_err(StorageFailure::of)?
    }

    /// Makes a call that may block.
    pub(super) async fn call<T: Send + 'static>(
        self: &Arc<Self>,
        group: Option<GroupId>,
        call: impl FnOnce(&Arc<Self>) -> Result<T, StorageFailure> + Send + 'static,
    ) -> Result<T, StorageFailure> {
        let local = Arc::clone(self);
        let called = self.parts.machine.call(NodeThread::Apply, group, move || call(&local));
        called.await.map_err(StorageFailure::of)?
    }
}
