//! Loads, creates and removes the members of shards.
//!
//! A record is stored before its log, and removed after it. So a record without a log is that of a member that has yet
//! to start, unless the log has its tombstone.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft_core::ports::StorageFailure;
use raft_core::{GroupId, Identity, LogId, LogIndex, Membership};
use raft_server_node::hosted::child_start;
use raft_server_node::{HistoryId, NewCluster, NodeHandle};

use super::engine::Transition;
use super::error::ShardError;
use super::format::{Fact, Header, Record, Stage, read_header};
use super::local::Local;
use super::machine::{Machine, stored_shard};
use super::memory::is_damage;
use super::proof::Proof;
use super::shard::{Change, Shard};
use crate::error::GroupError;
use crate::life;
use crate::observation::{Finding, HostEvent};
use crate::registry::{Absence, CHECKPOINTS, Phase};
use crate::start::Start;
use crate::unpoisoned::lock;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::shards";

/// Fills the table from the engine. It blocks.
pub(super) fn load(local: &Arc<Local>) -> Result<(), StorageFailure> {
    let (engine, snapshots) = (local.engine()?, lock(&local.parts.snapshots).clone());
    let snapshots = snapshots.ok_or_else(|| StorageFailure::of("the host has stopped"))?;
    let (groups, stores) = (engine.list()?, snapshots.list().map_err(StorageFailure::of)?);
    let checkpoints =
        BTreeSet::from_iter(stores.iter().filter(|it| it.1 == CHECKPOINTS).map(|it| it.0));
    for group in groups {
        let stored = engine.stored(group);
        // The checkpoints of a `MemoryEngine` share no data, so damage costs one member.
        let has_had_log = !matches!(local.parts.registry.absence(group), Absence::Unknown);
        let is_damaged = stored.as_ref().map_or_else(is_damage, Option::is_none);
        if is_damaged && checkpoints.contains(&group) && has_had_log {
            if local.parts.registry.has(group) {
                let error = stored.err().map(tracing::field::display);
                tracing::error!(target: TARGET, %group, error, "the checkpoint of a shard is damaged, so its member does not start");
            }
            local.table().damaged.insert(group);
            continue;
        }
        let Some(stored) = stored? else { continue };
        let record = Record::decode(&stored.record)?;
        let (registry, incarnation) = (&local.parts.registry, record.incarnation);
        let is_own = registry.is_of_this_disk(incarnation)
            || registry.identity_of(group).incarnation == incarnation
            || registry.has_had(incarnation);
        if !is_own && record.stage == Stage::Empty && !registry.has(group) {
            // It has neither data nor a log, and release 0.1.3 may have given it the incarnation of another disk.
            engine.remove(group, None)?;
            continue;
        }
        if !is_own || record.shard.group != group {
            return Err(StorageFailure::of(format!(
                "the engine has shard {group} of another log: if this host has lost its log, move the engine's data away too"
            )));
        }
        // The log may be reset to a snapshot that is not restored yet. An unreadable one fails the start of its shard.
        if let Ok(store) = snapshots.of_group(group, record.incarnation) {
            for held in store.list().into_iter().filter(|it| it.last.index > stored.applied) {
                if let Ok(Some(mut reader)) = store.open(held.last)
                    && let Ok(Header { shard, .. }) = read_header(&mut *reader)
                {
                    local.table().incoming.insert((group, held.last.index), shard.keys);
                }
            }
        }
        local.table().put(record);
    }
    Ok(())
}

/// Creates the log of a member that has none yet, or removes a member whose time is over.
pub(super) async fn settle(local: &Arc<Local>, group: GroupId) -> Result<(), ShardError> {
    if local.table().damaged.contains(&group) && !local.parts.registry.has(group) {
        local.call(Some(group), move |local| local.engine()?.remove(group, None)).await?;
        local.table().damaged.remove(&group);
    }
    let Some(life) = local.table().members.get(&group).map(|it| Arc::clone(&it.life)) else {
        return Ok(());
    };
    let _alone = life.lock().await;
    let (record, is_leaving, known, heard, successor) = {
        let table = local.table();
        let Some(it) = table.members.get(&group).filter(|it| Arc::ptr_eq(&it.life, &life)) else {
            return Ok(());
        };
        (it.record.clone(), it.is_leaving, it.proof, it.own.clone(), it.successor)
    };
    let registry = &local.parts.registry;
    let is_destroyed = registry.identity_of(group).incarnation > record.incarnation;
    let stays =
        !is_leaving && !is_destroyed && record.stage != Stage::Merged && registry.has(group);
    if let Some(by) = record.extension.replaced_by.or(successor).filter(|_| stays) {
        return retire(local, &record, by).await;
    }
    if !is_leaving {
        let taken = record.shard.frozen().filter(|_| record.stage == Stage::Merged);
        let proof = match taken.map(Proof::Taken).or(known) {
            None if is_destroyed => Some(Proof::Tombstone),
            None => removal(local, &record, heard).await?,
            known => known,
        };
        let Some(proof) = proof else {
            return if registry.has(group) { Ok(()) } else { create(local, record).await };
        };
        let removed_at =
            if let Proof::Removal { applied, .. } = proof { Some(applied) } else { None };
        if !local.table().begin_leaving(group, removed_at, is_destroyed) {
            // A snapshot of its target may replace it.
            let final_proof = Some(proof).filter(|_| is_destroyed);
            local.table().members.entry(group).and_modify(|it| it.proof = it.proof.or(final_proof));
            return Ok(());
        }
        let history = record.shard.history.map(HistoryId).map(tracing::field::display);
        tracing::info!(target: TARGET, %group, history, "the member of a shard is deleted: {proof}");
    }
    remove(local, group, !is_destroyed && registry.has(group)).await
}

/// Stops a member whose shard is replaced, for good. It may have writes that its successor lacks, so no proof deletes it.
async fn retire(local: &Arc<Local>, record: &Record, by: GroupId) -> Result<(), ShardError> {
    let (group, registry) = (record.shard.group, &local.parts.registry);
    let finding = Finding::ReplacedShard { shard: group, by }.to_string();
    if record.is_replaced() {
        if let Ok((identity, _)) =
            registry.begin_change(group, |it| matches!(it, Phase::Stored(None)))
        {
            registry.end_change(identity, Phase::Stored(Some(finding)));
        }
        return Ok(());
    }
    tracing::warn!(target: TARGET, %group, "{finding}");
    while_stopped(local, group, finding, move |local| {
        // The member may have applied entries until it stopped.
        let Some(mut record) = local.record(group) else { return Ok(()) };
        let Some(stored) = stored_shard(local, &record)? else { return Ok(()) };
        let sessions = Record::sessions_in(&stored.record)?;
        record.extension.replaced_by = Some(by);
        let stored = record.stored_with(stored.applied, sessions.as_ref().map(|it| (it.0, &it.1)));
        local.engine()?.open(group)?.store(stored, Transition::None)?;
        local.table().put(record);
        Ok(())
    })
    .await
}

/// Stops a member for this reason, and makes a call that has its data alone. The member stays stopped.
pub(super) async fn while_stopped(
    local: &Arc<Local>,
    group: GroupId,
    reason: String,
    call: impl FnOnce(&Arc<Local>) -> Result<(), StorageFailure> + Send + 'static,
) -> Result<(), ShardError> {
    let parts = &local.parts;
    let (identity, phase) = parts.registry.begin_change(group, |_| true)?;
    life::stop(parts, group, &phase).await;
    let called = async {
        life::check_workers(parts, group).await?;
        Ok(local.call(Some(group), call).await?)
    };
    let called = called.await;
    parts.registry.end_change(identity, Phase::Stored(Some(reason)));
    called
}

/// `heard` is of the member's own history.
async fn removal(
    local: &Arc<Local>,
    record: &Record,
    heard: Option<Box<Fact>>,
) -> Result<Option<Proof>, ShardError> {
    let group = record.shard.group;
    let facts = heard.map(|it| *it).into_iter().chain(local.fact(group));
    let latest = facts.filter(|it| lacks_member(local, record, it)).max_by_key(|it| it.applied);
    let Some(fact) = latest else { return Ok(None) };
    if may_be_added_after(local, group, fact.applied).await {
        return Ok(None);
    }
    if has_split_to_apply(local, record, &fact.shard).await? {
        return Err(ShardError::Invalid(format!(
            "it has yet to apply the split at entry {}: recover it if it has stopped",
            fact.shard.since.index
        )));
    }
    Ok(Some(Proof::Removal { version: fact.shard.version, applied: fact.applied }))
}

/// Whether this member has to apply the split that this description is in before it is deleted: the child may have no other
/// voter with the data.
async fn has_split_to_apply(
    local: &Arc<Local>,
    record: &Record,
    shard: &Shard,
) -> Result<bool, ShardError> {
    let (group, split) = (shard.group, shard.since);
    let is_splitting = matches!(shard.change, Some(Change::Splitting(_)));
    if !is_splitting || record.held().is_none() || record.shard.version >= split.index {
        return Ok(false);
    }
    let Some(handle) = local.parts.registry.handle(group) else {
        return Ok(match local.parts.log.recovered(group).await {
            Ok(Some(stopped)) => stopped.terms.contains(split),
            Err(GroupError::Damaged(_)) => false,
            Ok(None) | Err(_) => true,
        });
    };
    let Some(raft) = life::current_status(&handle).await else { return Ok(true) };
    if raft.commit_index >= split.index {
        // After a restart it may apply its log only for a caller.
        let _ = handle.wait_for_applied(split.index, local.parts.settings.heartbeat_interval).await;
        return Ok(true);
    }
    let was_told =
        local.table().members.get(&group).is_some_and(|it| it.committed_split == Some(split));
    if was_told || raft.last_log.index < split.index {
        return Ok(false);
    }
    // No leader tells a removed member of the commit, so its next start does.
    let (identity, phase) = local.parts.registry.begin_change(group, |_| true)?;
    handle.shutdown().await;
    local.table().members.entry(group).and_modify(|it| it.committed_split = Some(split));
    start_again(local, identity, phase).await?;
    Ok(true)
}

/// Whether a committed description lacks this member, and is later than all that name it or expect it.
fn lacks_member(local: &Local, record: &Record, Fact { shard, .. }: &Fact) -> bool {
    let node = local.node();
    let is_expected =
        shard.moving().is_some_and(|it| it.to == node) && record.created_at >= shard.since.index;
    !shard.has(node) && !is_expected && shard.version >= record.shard.version
}

/// Whether the log of this member may have a membership after this entry that names it again.
async fn may_be_added_after(local: &Local, group: GroupId, index: LogIndex) -> bool {
    if let Some(handle) = local.parts.registry.handle(group) {
        return is_added_after(&handle, index);
    }
    let adds =
        |version, membership: &Membership| version > index && membership.contains(local.node());
    match local.parts.log.recovered(group).await {
        Ok(Some(stopped)) => {
            stopped.memberships.last().is_none_or(|(version, it)| adds(*version, it))
        }
        // It never runs again.
        Err(GroupError::Damaged(_)) => false,
        Ok(None) | Err(_) => true,
    }
}

fn is_added_after(member: &NodeHandle, index: LogIndex) -> bool {
    let in_force = member.membership().borrow().clone();
    in_force.version > index && in_force.membership.contains(member.identity().node)
}

async fn create(local: &Arc<Local>, record: Record) -> Result<(), ShardError> {
    let Record { incarnation, stage, shard, membership, .. } = record;
    let group = shard.group;
    let machine = local.call(Some(group), move |local| Machine::open(local, group, true)).await?;
    let start = if stage == Stage::Empty {
        Start::join()
    } else if shard.since == LogId::FIRST_STATE {
        Start::create(NewCluster::from_state(membership, |machine| machine.capture()))
    } else {
        Start::create(child_start(shard.since, membership))
    };
    let identity = local.parts.registry.begin_create_as(group, incarnation)?;
    life::create(Arc::clone(&local.parts), identity, start, Some(machine.into_group())).await?;
    Ok(())
}

async fn remove(local: &Arc<Local>, group: GroupId, has_log: bool) -> Result<(), ShardError> {
    if has_log {
        let (identity, phase) = local.parts.registry.begin_change(group, |_| true)?;
        let removed_at = local.table().members.get(&group).and_then(|it| it.removed_at);
        if let Some(index) = removed_at
            && is_added_until_it_stops(local, group, &phase, index).await
        {
            tracing::info!(target: TARGET, %group, "the member of a shard is kept: it may have been added again");
            local.table().members.entry(group).and_modify(|it| it.is_leaving = false);
            return start_again(local, identity, phase).await;
        }
        life::destroy(Arc::clone(&local.parts), identity, phase, None).await?;
    }
    // The member may have split until it stopped.
    let Some(record) = local.record(group) else { return Ok(()) };
    let remove = move |local: &Arc<Local>| {
        stored_shard(local, &record)?;
        local.engine()?.remove(group, record.held())
    };
    local.call(Some(group), remove).await?;
    local.table().remove(group);
    Ok(())
}

/// A member works on while it shuts down, so it may be added again, and become a voter that its shard needs.
async fn is_added_until_it_stops(
    local: &Local,
    group: GroupId,
    phase: &Phase,
    index: LogIndex,
) -> bool {
    let Some(member) = phase.handle() else { return may_be_added_after(local, group, index).await };
    member.shutdown().await;
    is_added_after(member, index)
}

/// Ends the change of a member that was shut down for it, and starts it again if it ran before.
async fn start_again(
    local: &Arc<Local>,
    identity: Identity,
    phase: Phase,
) -> Result<(), ShardError> {
    let (parts, group) = (&local.parts, identity.group);
    let Some(member) = phase.handle() else {
        parts.registry.end_change(identity, phase);
        return Ok(());
    };
    if let Err(error) = life::recover(Arc::clone(parts), identity, Machine::opener(local)).await {
        parts.watcher.events.send(HostEvent::GroupStopped(group, member.stopped().await));
        return Err(error.into());
    }
    local.table().wake(group);
    Ok(())
}
