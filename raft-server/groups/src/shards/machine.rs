//! The state machine that the node of a shard runs: it guards the keys, and applies splits and merges.
//!
//! Each change of the record is durable before anything depends on it. So a restart never applies a split or a merge
//! again, nor a write to a key that the shard has given away.
//!
//! The sessions are stored only with the record, and the engine commits data between two records. So a managed shard starts at
//! the entry of its record, and the entries that the engine has already only rebuild the sessions.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{GroupId, LogId, LogIndex, Membership};
use raft_server_node::hosted::{ManagedView, child_membership};
use raft_server_node::typed::CommandId;

use super::engine::{ShardMachine, StoredShard, Transition};
use super::extension::AGREEMENT;
use super::format::{
    Captured, Contents, DONE, DROPPED, FROZEN, Header, MAGIC, REFUSED, Record, Request, Stage,
    decode, read_contents, read_header,
};
use super::gate::Gate;
use super::keys::KeyRange;
use super::lineage::{Lineage, MergedShard};
use super::local::Local;
use super::memory::lacks_room;
use super::moves::Begun;
use super::sessions::Sessions;
use super::shard::Shard;
use super::steps::{Operation, Step, after_membership, after_step};
use crate::group_machine::GroupMachine;
use crate::life::Open;
use crate::unpoisoned::lock;

pub(super) struct Managed {
    pub(super) view: Arc<ManagedView>,
    pub(super) sessions: Sessions,
    /// What the engine had applied at the start.
    engine_index: LogIndex,
}

pub(super) struct Machine {
    pub(super) local: Arc<Local>,
    pub(super) inner: Box<dyn ShardMachine>,
    fence: Arc<Mutex<bool>>,
    pub(super) record: Record,
    applied: LogIndex,
    durable: LogIndex,
    /// A node continues after a failed capture, so the failure of its sync is reported again.
    failure: Option<StorageFailure>,
    pub(super) managed: Option<Box<Managed>>,
    /// Whether it is only read, or is the scratch copy of a member that is.
    is_salvaged: bool,
}

impl Machine {
    /// Opens the machines of members that have started before.
    pub(super) fn opener(local: &Arc<Local>) -> Open {
        let local = Arc::clone(local);
        Arc::new(move |it| Ok(Self::open(&local, it.group, false)?.into_group()))
    }

    /// Opens a member of the table. With `is_new` it has no log yet, and its record is stored if the engine lacks it.
    pub(super) fn open(
        local: &Arc<Local>,
        group: GroupId,
        is_new: bool,
    ) -> Result<Self, StorageFailure> {
        let (record, fence) = member(local, group)?;
        let stored = stored_shard(local, &record)?;
        if stored.as_ref().is_some_and(|it| record.has_skipped_commands(&it.record)) {
            return Err(StorageFailure::of(format!(
                "release 0.1.3 has run the managed shard {group}, and may have skipped commands: destroy this member, and replace it"
            )));
        }
        let applied = stored.as_ref().map(|it| it.applied).unwrap_or_default();
        let mut inner = local.engine()?.open(group)?;
        if is_new && applied > record.created_at || !is_new && stored.is_none() {
            return Err(StorageFailure::of(format!(
                "the log or the engine has lost shard {group}: start this host with an empty disk, and replace its members"
            )));
        }
        if stored.is_none() {
            inner.store(record.stored(applied), Transition::None)?;
        }
        let sessions = stored.map(|it| Record::sessions_in(&it.record)).transpose()?.flatten();
        let (engine_index, (applied, sessions)) =
            (applied, sessions.unwrap_or_else(|| (applied, Sessions::default())));
        let managed = (local.management.as_ref())
            .map(|it| Box::new(Managed { view: Arc::new(it.view()), sessions, engine_index }));
        let (local, durable) = (Arc::clone(local), applied.min(record.shard.version));
        let machine = Self {
            local,
            inner,
            fence,
            record,
            applied,
            durable,
            failure: None,
            managed,
            is_salvaged: false,
        };
        machine.publish().map(|()| machine)
    }

    /// For a salvage, which must work on a full disk, and applies entries that were never committed.
    pub(super) fn into_salvaged(self) -> Self {
        Self { is_salvaged: true, ..self }
    }

    pub(super) fn into_group(self) -> GroupMachine {
        let view = self.managed.as_ref().map(|it| Arc::clone(&it.view));
        GroupMachine(Box::new(|node| match view {
            Some(view) => node.managed_through(view).supports(AGREEMENT, 1).state_machine(self),
            None => node.state_machine(self),
        }))
    }

    fn stored(&self, record: &Record, index: LogIndex) -> StoredShard {
        record.stored_with(index, self.sessions().map(|it| (index, it)))
    }

    fn gate(&self) -> Gate {
        Gate { local: Arc::clone(&self.local), group: self.record.shard.group }
    }

    pub(super) fn refusal(&self, keys: &KeyRange) -> Option<Bytes> {
        let is_owner = self.record.held().is_some_and(|held| held.covers(keys));
        let is_frozen = self.record.shard.frozen().is_some();
        let is_dropped = self.record.extension.is_dropped;
        let verdict = [(!is_owner, REFUSED), (is_frozen, FROZEN), (is_dropped, DROPPED)];
        verdict.into_iter().find(|it| it.0).map(|it| reply(it.1, &[]))
    }

    /// Calls the embedder's machine, unless a target has taken its data.
    pub(super) fn call<T>(
        &mut self,
        call: impl FnOnce(&mut dyn ShardMachine, &Shard) -> T,
    ) -> Option<T> {
        let is_fenced = lock(&self.fence);
        (!*is_fenced).then(|| call(&mut *self.inner, &self.record.shard))
    }

    /// Makes a record durable, and then publishes it together with the record of the other shard in the transition.
    pub(super) fn store(
        &mut self,
        index: LogIndex,
        record: Record,
        transition: Transition<'_>,
        other: Option<Record>,
    ) -> Result<(), StorageFailure> {
        self.durable_applied()?;
        // Without sessions this member would skip the envelopes that follow.
        if record.is_managed() {
            self.sessions_mut()?;
        }
        let is_fenced = lock(&self.fence);
        if *is_fenced {
            return Err(merged());
        }
        let stored = self.stored(&record, index);
        self.inner.store(stored, transition).inspect_err(|it| self.failure = Some(it.clone()))?;
        (self.applied, self.durable) = (index, index);
        let mut table = self.local.table();
        table.end_installs(record.shard.group, index);
        if record != self.record {
            other.into_iter().chain([record.clone()]).for_each(|it| table.put(it));
            self.record = record;
        }
        drop(table);
        self.publish()
    }

    /// Applies an entry without an envelope.
    pub(super) fn apply_request(&mut self, id: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        if !entry.starts_with(MAGIC) {
            return Ok(reply(REFUSED, &[]));
        }
        match decode(entry).map_err(|it| ApplyError::Unsupported { reason: it.reason })? {
            (Request::Step(step), _) => Ok(reply(self.step(id, &step)?, &[])),
            (Request::Data(keys), command) => match self.refusal(&keys) {
                Some(refusal) => Ok(refusal),
                None => Ok(self.execute(id, &entry.slice_ref(command), None)?.unwrap_or_default()),
            },
        }
    }

    /// Returns the reply, unless the engine has executed the command before the start and has not kept that.
    pub(super) fn execute(
        &mut self,
        at: LogId,
        command: &Bytes,
        id: Option<CommandId<'_>>,
    ) -> Result<Option<Bytes>, ApplyError> {
        let is_replayed = at.index <= self.replays_to();
        let executed = self.call(|it, shard| {
            if is_replayed {
                return Ok(id.and_then(|_| it.kept_output(at.index)));
            }
            let output = it.execute(at, command, shard);
            output
                .inspect(|output| id.iter().for_each(|_| it.keep_output(at.index, output)))
                .map(Some)
        });
        Ok(executed.ok_or_else(merged)??.map(|output| reply(DONE, &output)))
    }

    fn step(&mut self, id: LogId, step: &Step) -> Result<u8, StorageFailure> {
        let Some(shard) = after_step(&self.record.shard, step, id) else { return Ok(REFUSED) };
        let mut next = Record { shard, ..self.record.clone() };
        if let Step::Begin(_, Operation::Split { at, child }) = step {
            return self.split(id, next, at, *child);
        }
        if let Step::Drop(_) | Step::Reopen(_) = step {
            return self.set_dropped(id, next, matches!(step, Step::Drop(_)));
        }
        if let Step::Begin(_, operation) = step {
            next.lineage.begun = Begun::of(&next.shard);
            if let Operation::Merge { source } = operation {
                next.lineage.source = source.history;
            }
        }
        if next.shard.keys == self.record.shard.keys {
            self.store(id.index, next, Transition::None, None)?;
        } else if self.is_salvaged && self.local.table().source_of(next.shard.group).is_none() {
            // The source has thawed, so this entry was never committed, or its data is lost here.
            return Ok(REFUSED);
        } else {
            let merged = self.take_source()?;
            let (epoch, start) = (next.shard.epoch, merged.shard.keys.start.clone());
            let proof = merged.shard.history.map(|history| MergedShard { epoch, history, start });
            next.lineage = Lineage::of(&next.shard.keys, [&next.lineage, &merged.lineage], proof);
            next.extension = next.extension.with(&next.shard.keys, [&merged.extension]);
            self.take_sessions(&merged)?;
            let source = (merged.shard.group, merged.stored(LogIndex::ZERO));
            self.store(id.index, next, Transition::Merge { source }, Some(merged))?;
        }
        Ok(DONE)
    }

    fn split(
        &mut self,
        id: LogId,
        mut parent: Record,
        at: &[u8],
        group: GroupId,
    ) -> Result<u8, StorageFailure> {
        let Some(membership) = child_membership(&parent.membership, id.index) else {
            return Ok(REFUSED);
        };
        let keys = KeyRange { start: at.to_vec(), end: self.record.shard.keys.end.clone() };
        let shard =
            Shard { epoch: parent.shard.epoch, ..Shard::new(group, keys.clone(), id, &membership) };
        {
            let (mut table, own) = (self.local.table(), parent.shard.group);
            let is_taken = table.members.contains_key(&group)
                || table.damaged.contains(&group)
                || self.local.parts.registry.has(group);
            if is_taken || *table.unborn.entry(group).or_insert(own) != own {
                return Err(StorageFailure::of(format!(
                    "shard {own} splits off group {group}, but this host has another group with that id: move that group away, and recover this shard"
                )));
            }
        }
        let incarnation = self.local.incarnation_in(&shard, Some(parent.incarnation));
        let mut child = Record::new(shard, membership, Stage::Holding, incarnation);
        for side in [&mut parent, &mut child] {
            side.lineage = Lineage::of(&side.shard.keys, [&self.record.lineage], None);
            side.extension = self.record.extension.with(&side.shard.keys, []);
        }
        let transition =
            Transition::Split { child: (group, self.stored(&child, id.index)), keys: &keys };
        self.store(id.index, parent, transition, Some(child)).map(|()| DONE)
    }

    /// Ends all calls of the frozen source's machine, and returns the record that it has without its data.
    fn take_source(&self) -> Result<Record, StorageFailure> {
        let own = self.record.shard.group;
        let find = || {
            let source = self.local.table().source_of(own).map(|source| source.group);
            member(&self.local, source.ok_or_else(|| {
                StorageFailure::of(format!("shard {own} has merged with a shard that this host lacks: once another member has committed a write, destroy this member, and replace it"))
            })?)
        };
        let (_, fence) = find()?;
        let mut is_fenced = lock(&fence);
        // A call that was in progress may have changed the record.
        let (record, _) = find()?;
        *is_fenced = true;
        Ok(Record { stage: Stage::Merged, ..record })
    }
}

impl StateMachine for Machine {
    raft_core::without! { initial_digest defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.applied)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.failure.clone().map_or(Ok(self.durable), Err)
    }

    fn apply(&mut self, id: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        self.apply_entry(id, entry)
    }

    fn replays_to(&self) -> LogIndex {
        self.managed.as_ref().map(|it| it.engine_index).unwrap_or_default()
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        let shard = after_membership(&self.record.shard, membership, id);
        let mut next = Record { shard, membership: membership.clone(), ..self.record.clone() };
        if next.extension.awaits_epoch {
            // No backup knows the last epoch of its keys. The terms of a restored shard begin at the clock.
            (next.shard.epoch, next.extension.awaits_epoch) =
                (next.shard.epoch.max(id.term.get()), false);
        }
        self.store(id.index, next, Transition::None, None)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.durable_applied()?;
        self.applied = applied.index;
        if applied.index <= self.replays_to() {
            return Ok(());
        }
        self.call(|it, _| it.commit(applied.index)).unwrap_or(Ok(()))
    }

    fn staged_bytes(&self) -> u64 {
        if self.record.shard.frozen().is_some() { 0 } else { self.inner.staged_bytes() }
    }

    fn query(&mut self, request: &Bytes) -> Result<Bytes, QueryError> {
        let Ok((Request::Data(keys), query)) = decode(request) else {
            return Ok(reply(REFUSED, &[]));
        };
        if let Some(refusal) = self.refusal(&keys) {
            return Ok(refusal);
        }
        let answer = self.call(|it, shard| it.answer(&request.slice_ref(query), shard));
        Ok(reply(DONE, &answer.ok_or_else(merged)??))
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        if self.applied < self.replays_to() {
            return Ok(None);
        }
        self.call(|it, shard| it.state_digest(&shard.keys)).unwrap_or(Ok(None))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.record.held().ok_or_else(|| StorageFailure::of("this member has no data yet"))?;
        if self.applied < self.replays_to() {
            return Err(StorageFailure::of("the shard is still replaying its log: try again"));
        }
        // A node that captures only to compact its log then stores no snapshot.
        if self.durable < self.applied && !self.is_salvaged {
            self.durable_applied()?;
            match self.store(self.applied, self.record.clone(), Transition::None, None) {
                // Otherwise a backup would stop one member after another.
                Err(error) if lacks_room(&error) => self.failure = None,
                stored => stored?,
            }
        }
        let captured = self.call(|it, shard| (it.state_version(), it.capture(&shard.keys)));
        let (state_version, data) = captured.ok_or_else(merged)?;
        let header = Header { state_version, shard: self.record.shard.clone() };
        Ok(Box::new(Captured::new(&header, &self.record, self.sessions(), data?)))
    }

    fn state_check(&self) -> Option<StateCheck> {
        let of_engine = self.local.management.map(|it| it.version_max);
        let (gate, version_max) =
            (self.gate(), of_engine.unwrap_or_else(|| self.inner.state_version()));
        Some(Arc::new(move |last, beginning| gate.on_offer(last, beginning, version_max)))
    }

    fn restore(
        &mut self,
        applied: LogId,
        data: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let Header { state_version: version, shard } = read_header(data)?;
        let Contents { membership, lineage: of_sender, extension, sessions } = read_contents(data)?;
        let replaced = {
            // Entries that were applied after the snapshot was admitted may have changed the table.
            let mut table = self.local.table();
            let replaced = self.gate().check(&table, &shard)?;
            table.incoming.insert((shard.group, applied.index), shard.keys.clone());
            replaced
        };
        let merged = replaced.map(|_| self.take_source()).transpose()?;
        let mut cleared = shard.keys.clone();
        for keys in self.record.held().into_iter().chain(merged.iter().map(|it| &it.shard.keys)) {
            cleared.extend_to(keys);
        }
        let source = merged.as_ref().map(|it| (it.shard.group, it.stored(LogIndex::ZERO)));
        let known = [&of_sender, &self.record.lineage].into_iter();
        let mut lineage =
            Lineage::of(&shard.keys, known.chain(merged.iter().map(|it| &it.lineage)), None);
        (lineage.source, lineage.begun) = (of_sender.source, of_sender.begun);
        let known = merged.iter().map(|it| &it.extension).chain([&self.record.extension]);
        let extension = extension.with(&shard.keys, known);
        let stage = Stage::Holding;
        let next = Record { shard, membership, lineage, extension, stage, ..self.record };
        if let Some(managed) = &mut self.managed {
            (managed.sessions, managed.engine_index) = (sessions, LogIndex::ZERO);
        }
        self.store(
            applied.index,
            next,
            Transition::Restore { cleared: &cleared, data, version, source },
            merged,
        )
    }
}

/// What the engine has stored. Fails if that is another record: a write that has failed may have taken effect.
pub(super) fn stored_shard(
    local: &Local,
    record: &Record,
) -> Result<Option<StoredShard>, StorageFailure> {
    let group = record.shard.group;
    let Some(stored) = local.engine()?.stored(group)? else { return Ok(None) };
    if Record::decode(&stored.record)? != *record {
        return Err(StorageFailure::of(format!(
            "a failed write has changed the record of shard {group}: restart this host"
        )));
    }
    Ok(Some(stored))
}

fn member(local: &Local, group: GroupId) -> Result<(Record, Arc<Mutex<bool>>), StorageFailure> {
    let table = local.table();
    let member = table.members.get(&group).filter(|it| it.record.stage != Stage::Merged);
    member.map(|it| (it.record.clone(), Arc::clone(&it.fence))).ok_or_else(merged)
}

fn reply(verdict: u8, output: &[u8]) -> Bytes {
    [&[verdict], output].concat().into()
}

pub(super) fn merged() -> StorageFailure {
    StorageFailure::of("the shard was merged into another shard, and is about to be removed")
}
