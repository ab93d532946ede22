//! Answers the questions of hosts about the shards of this one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::ports::StorageFailure;
use raft_core::{GroupId, LogId, Membership};
use raft_server_node::recovery::LogTail;
use raft_server_node::{BackupError, Consistency, NodeHandle, ReadError};
use tokio::time::sleep;

use super::error::ShardError;
use super::format::{Record, Request, ShardNote, Stage, encode};
use super::keys::KeyRange;
use super::local::Local;
use super::offers::Offer;
use super::port::joins_unasked;
use super::questions::{
    Answer, Head, Position, Question, QuestionId, Route, SIGHTINGS_MAX, Sighting,
};
use super::shard::Shard;
use super::survivors;
use crate::error::{GroupError, describe};
use crate::unpoisoned::lock;

/// A member has so many election timeouts to find a leader.
const CONFIRMATION_TIMEOUTS: u32 = 3;

pub(super) async fn respond(local: &Arc<Local>, id: QuestionId, question: Question) {
    let answer = answer(local, id, question).await;
    let answer = answer.unwrap_or_else(|error| Answer::Failed(describe(&error)));
    if id.0 == local.node() {
        lock(&local.questions).on_answer(id, answer);
    } else {
        local.send(id.0, &ShardNote::Answer(id.1, answer));
    }
    lock(&local.questions).on_responded(id);
}

async fn answer(
    local: &Arc<Local>,
    id: QuestionId,
    question: Question,
) -> Result<Answer, ShardError> {
    Ok(match question {
        Question::Owner(key) => {
            confirm(local, id, &key).await.map_or(Answer::Nothing, |it| Answer::Owner(it.into()))
        }
        Question::Survey(keys, naming) => Answer::Survey(sight(local, id, &keys, naming).await?),
        Question::Capture(group) => Answer::Offer(id.1, capture(local, id, group).await?),
        Question::Salvage(group) => Answer::Offer(id.1, salvage(local, id, group).await?),
        Question::Read(offer, at) => Answer::Bytes(read(local, (id.0, offer), at).await?),
        Question::Take(group, step) => {
            if let Some(member) =
                local.parts.registry.handle(group).filter(|_| local.record(group).is_some())
            {
                let _ = member.propose(encode(&Request::Step(step)).into()).await;
            }
            Answer::Nothing
        }
    })
}

/// The route to the member on this host that has a key, if its shard owns the key now.
async fn confirm(local: &Local, id: QuestionId, key: &[u8]) -> Option<Route> {
    let group = local.table().owner(key)?.shard.group;
    is_current(local, (id, group), 1, |_| true).await.then_some(())?;
    let leader = local.parts.registry.handle(group)?.leadership().leader;
    let table = local.table();
    let record =
        table.owner(key).filter(|it| it.shard.group == group && it.shard.frozen().is_none())?;
    let (shard, is_dropped) = (record.shard.clone(), record.extension.is_dropped);
    Some(Route { shard, host: local.node(), leader, is_dropped })
}

/// Whether the member on this host has applied all that its shard had committed before this call. It gets so many election
/// timeouts. If it is overloaded, it gets as many again for as long as the question is repeated and `is_patient` agrees, which
/// learns whether it has applied anything meanwhile.
async fn is_current(
    local: &Local,
    (id, group): (QuestionId, GroupId),
    timeouts: u32,
    is_patient: impl Fn(bool) -> bool,
) -> bool {
    let Some(member) = local.parts.registry.handle(group) else { return false };
    let (election_timeout, _prompt) =
        (local.parts.settings.election_timeout_min, member.apply_promptly());
    let patience = async {
        loop {
            let applied = member.applied_index();
            sleep(election_timeout.saturating_mul(timeouts)).await;
            let is_awaited = lock(&local.questions).is_repeated(id, election_timeout);
            let has_advanced = member.applied_index() > applied;
            if !(is_awaited && is_patient(has_advanced) && has_backlog(&member).await) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        read = member.read_within(Bytes::new(), Consistency::Linearizable, Duration::MAX) => read.is_ok(),
        () = patience => false,
    }
}

async fn has_backlog(member: &NodeHandle) -> bool {
    let applied = member.applied_index();
    member.leadership().leader.is_some() && member.status().await.raft.commit_index > applied
}

/// The members on this host that are within or beside these keys, and those that it would create for these shards.
async fn sight(
    local: &Local,
    id: QuestionId,
    keys: &KeyRange,
    naming: Vec<Shard>,
) -> Result<Vec<Sighting>, ShardError> {
    let is_near =
        |it: &KeyRange| it.overlaps(keys) || it.ends_at(&keys.start) || keys.ends_at(&it.start);
    let (mut seen, mut sightings) = (BTreeSet::new(), Vec::new());
    // A member may split off a child while it is looked at.
    loop {
        let (new, joined): (Vec<_>, Vec<_>) = {
            let table = local.table();
            let near = table.members.iter().filter(|(_, it)| is_near(&it.record.shard.keys));
            let joined =
                naming.iter().filter_map(|it| Some((it, joins_unasked(local, &table, it)?)));
            (near.map(|it| *it.0).filter(|&it| seen.insert(it)).collect(), joined.collect())
        };
        if seen.len() + joined.len() > SIGHTINGS_MAX {
            return Err(ShardError::Invalid(format!(
                "it has more than {SIGHTINGS_MAX} shards at the keys {keys:?}: recover a part of them at a time"
            )));
        }
        if new.is_empty() {
            sightings.extend(joined.into_iter().map(|(shard, incarnation)| {
                Sighting::of_empty(local.node(), shard.clone(), incarnation)
            }));
            return Ok(sightings);
        }
        sightings.extend(
            join_all(new.into_iter().map(|it| sight_member(local, id, it)))
                .await
                .into_iter()
                .flatten(),
        );
    }
}

async fn sight_member(local: &Local, id: QuestionId, group: GroupId) -> Option<Sighting> {
    // A recovery needs a current description only to end an operation, and a member that hangs must not hold it up.
    let is_busy = local.table().shard(group).is_some_and(|it| it.change.is_some());
    let is_patient = |has_advanced| is_busy && has_advanced;
    let is_confirmed = is_current(local, (id, group), CONFIRMATION_TIMEOUTS, is_patient).await;
    let applied =
        local.parts.registry.handle(group).map(|it| it.applied_index()).unwrap_or_default();
    let log = local.parts.log.recovered(group).await;
    let record = local.record(group).filter(|it| it.stage != Stage::Merged)?;
    (local.parts.registry.identity_of(group).incarnation <= record.incarnation).then_some(())?;
    let (can_vote, is_replaced) = (log.is_ok(), record.is_replaced());
    let has_data = can_vote && record.held().is_some();
    let mut log = log.ok().flatten();
    let last = log.as_ref().map_or(LogId::ORIGIN, |it| it.terms.last());
    let tail = log.as_ref().map(|it| LogTail::of(&it.terms, it.hard_state.commit.max(applied)));
    let (host, Record { shard, incarnation, membership, .. }) = (local.node(), record);
    let later = log.as_mut().and_then(|it| it.memberships.pop()).map(|it| it.1);
    let memberships =
        [membership].into_iter().chain(later).map(Membership::without_record).collect();
    Some(Sighting {
        host,
        shard,
        incarnation,
        memberships,
        has_data,
        can_vote,
        is_replaced,
        heir: local.table().heir(group),
        is_confirmed,
        last,
        tail: tail.unwrap_or_default(),
    })
}

/// Offers a state of a shard with every write that was acknowledged before this call.
async fn capture(
    local: &Arc<Local>,
    id: QuestionId,
    group: GroupId,
) -> Result<Vec<Head>, ShardError> {
    let member = local.record(group).and_then(|_| local.parts.registry.handle(group));
    let member = member.ok_or(ShardError::NotHere(group))?;
    if !is_current(local, (id, group), 1, |_| true).await {
        return Err(BackupError::NotCurrent(ReadError::TimedOut).into());
    }
    let captured = async {
        let state = member.capture().await.map_err(BackupError::from)?;
        Ok(local.work(move || Offer::of(vec![(state.last, state.source)], None)).await?)
    };
    offer(local, id, captured).await
}

/// Offers what the member of a lost shard has.
async fn salvage(
    local: &Arc<Local>,
    id: QuestionId,
    group: GroupId,
) -> Result<Vec<Head>, ShardError> {
    let salvaged = async {
        let salvaged = local.parts.machine.complete(survivors::salvage(Arc::clone(local), group));
        salvaged.await.ok_or(GroupError::HostStopped)?
    };
    offer(local, id, salvaged).await
}

async fn read(local: &Local, id: QuestionId, at: Position) -> Result<Vec<u8>, ShardError> {
    let reader = lock(&local.offers).reader(id)?;
    let read = local.work(move || Ok::<_, StorageFailure>(lock(&reader).read(at)));
    let chunk = read.await?;
    lock(&local.offers).on_read(id, at, chunk.as_ref().is_ok_and(Vec::is_empty));
    Ok(chunk?)
}

async fn offer(
    local: &Local,
    id: QuestionId,
    new: impl Future<Output = Result<Offer, ShardError>>,
) -> Result<Vec<Head>, ShardError> {
    if let Some(heads) = lock(&local.offers).admit(id)? {
        return Ok(heads);
    }
    let offer = new.await?;
    Ok(lock(&local.offers).put(id, offer))
}
