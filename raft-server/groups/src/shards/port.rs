//! What the shards of a host do with the notes of other hosts.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{GroupId, Incarnation, Membership, NodeId};
use raft_server_node::hosted::SnapshotGate;

use super::format::{Fact, Record, Request, ShardNote, Stage, encode};
use super::gate::Gate;
use super::keys::KeyRange;
use super::local::Local;
use super::shard::Shard;
use super::steps::{Operation, Step};
use super::table::{Table, keep_later};
use crate::connections::{Note, ShardPort};
use crate::observation::Finding;
use crate::unpoisoned::lock;

/// A host that knows so many ordinary groups of other hosts forgets them, and asks again.
const ORDINARY_MAX: usize = 1 << 17;

enum Verdict {
    /// Create an empty member.
    Join(Incarnation),
    /// Nothing is to be done now.
    Leave,
    /// It contradicts this host, or this shard of the host.
    Unrelated(Option<GroupId>),
}

impl ShardPort for Local {
    fn has(&self, group: GroupId) -> bool {
        let table = self.table();
        table.members.contains_key(&group) || table.damaged.contains(&group)
    }

    fn names(&self, group: GroupId, host: NodeId) -> bool {
        self.table().shard(group).is_some_and(|shard| shard.has(host))
    }

    fn naming(&self, host: NodeId) -> Vec<GroupId> {
        let table = self.table();
        let staying = table.members.iter().filter(|it| !it.1.is_leaving).map(|it| *it.0);
        staying.filter(|&it| table.shard(it).is_some_and(|shard| shard.has(host))).collect()
    }

    fn is_busy(&self, group: GroupId) -> bool {
        self.table().shard(group).is_some_and(|shard| shard.activity().is_some())
    }

    fn destination(&self, group: GroupId) -> Option<NodeId> {
        Some(self.table().shard(group)?.moving()?.to)
    }

    fn move_command(&self, group: GroupId, from: NodeId, to: NodeId) -> Option<Bytes> {
        let version =
            self.table().shard(group).filter(|it| it.is_voter(from) && !it.is_voter(to))?.version;
        Some(encode(&Request::Step(Step::Begin(version, Operation::Move { from, to }))).into())
    }

    fn abort_command(&self, group: GroupId, to: NodeId) -> Option<Bytes> {
        let table = self.table();
        let shard = table.shard(group)?;
        shard.moving().filter(|it| it.to == to && !it.is_aborted)?;
        Some(encode(&Request::Step(Step::Abort(shard.since.index))).into())
    }

    fn gate(self: Arc<Self>, group: GroupId) -> Arc<dyn SnapshotGate> {
        Arc::new(Gate { local: self, group })
    }

    fn findings(&self) -> Vec<Finding> {
        let table = self.table();
        let replaced = table.members.iter().filter_map(|(&shard, it)| {
            Some(Finding::ReplacedShard { shard, by: it.record.extension.replaced_by? })
        });
        replaced.take(Finding::GROUPS_MAX).chain(table.strangers.findings()).collect()
    }

    fn on_unknown_group(&self, group: GroupId, from: NodeId, is_from_leader: bool) {
        if self.is_ordinary(group, from) {
            return;
        }
        let mut table = self.table();
        let asks =
            self.is_vacant(&table, group) && table.strangers.asks((group, from), is_from_leader);
        drop(table);
        if asks {
            self.send(from, &ShardNote::Ask(group, None));
            let _ = self.parts.watcher.wires.send_note(from, &Note::Probe(group));
        }
    }

    fn on_ordinary_group(&self, group: GroupId, peer: NodeId) {
        let ordinary = &mut self.table().ordinary;
        if ordinary.len() >= ORDINARY_MAX {
            ordinary.clear();
        }
        ordinary.insert((group, peer));
    }

    /// A host of release 0.1.2 has no shards, and answers no probe.
    fn is_ordinary(&self, group: GroupId, peer: NodeId) -> bool {
        self.parts.watcher.peer_space.is_unstated_by(peer)
            || self.table().ordinary.contains(&(group, peer))
    }

    fn on_note(&self, from: NodeId, note: &[u8]) {
        let Some(note) = ShardNote::decode(note) else { return };
        match note {
            ShardNote::Ask(group, key) => {
                let holder = key.and_then(|key| Some(self.table().holder(&key)?.group));
                if let Some(fact) = self.fact(group).or_else(|| self.fact(holder?)) {
                    self.send(from, &ShardNote::Tell(Box::new(fact)));
                }
                if holder.is_some_and(|it| it != group) {
                    // Its shard has a key of another shard here, which is reported if it lasts.
                    self.on_unknown_group(group, from, false);
                }
            }
            ShardNote::AskIfMerged(history, start) => {
                let proof = self.table().proof(history, &start);
                if let Some((shard, merged)) = proof {
                    self.send(from, &ShardNote::Merged(shard, merged));
                }
                let successor = self.table().successor(history, &start);
                if let Some((shard, replaced)) = successor {
                    self.send(from, &ShardNote::Replaced(shard, replaced));
                }
            }
            ShardNote::Replaced(by, replaced) => self.table().on_replaced(by, &replaced),
            ShardNote::Question(id, question) => self.on_question((from, id), question),
            ShardNote::Answer(id, answer) => lock(&self.questions).on_answer((from, id), answer),
            ShardNote::Merged(shard, merged) => self.table().on_merged(shard, from, &merged),
            ShardNote::Tell(fact) => {
                let slots = &self.parts.watcher.slots;
                slots.on_answer(fact.shard.group, from, |it| it.applied = fact.applied);
                on_fact(self, from, &fact).iter().for_each(|it| self.send(from, it))
            }
            ShardNote::Joined(group, since, incarnation) => self.table().update(group, |member| {
                let shard = &member.record.shard;
                let is_news = shard.since.index == since
                    && shard.moving().is_some_and(|it| it.to == from)
                    && member.destination != Some(incarnation);
                if is_news {
                    member.destination = Some(incarnation);
                }
                is_news
            }),
        }
    }
}

/// Returns the response of a move's destination.
fn on_fact(local: &Local, from: NodeId, fact: &Fact) -> Option<ShardNote> {
    let (shard, node, mut table) = (&fact.shard, local.node(), local.table());
    let (remote, timeout) = ((shard.group, from), local.parts.settings.election_timeout_min);
    let is_destination = shard.moving().is_some_and(|it| it.to == node && !it.is_aborted);
    table.learn(fact);
    if local.is_vacant(&table, shard.group) {
        // A member that is not pinned needs no leader to admit it.
        let is_invited = table.strangers.is_invited(from, fact, is_destination)
            || table.strangers.is_wanted(remote)
                && shard.has(node)
                && shard.incarnation(node).is_none();
        match judge(local, &table, shard, is_destination, is_invited) {
            Verdict::Join(incarnation) => {
                let membership = Membership::default();
                table.put(Record::new(shard.clone(), membership, Stage::Empty, incarnation));
            }
            Verdict::Leave => table.strangers.on_related(remote),
            Verdict::Unrelated(own) => table.strangers.on_unrelated(remote, own, timeout),
        }
        return None;
    }
    let member = table.members.get(&shard.group).filter(|it| !it.is_leaving)?;
    let Record { incarnation, created_at, shard: ref own, .. } = member.record;
    // A founder that has no identity yet cannot tell its own shard from another one with the same id.
    if own.keys.start != shard.keys.start || own.history.is_none() || own.history != shard.history {
        table.strangers.on_unrelated(remote, Some(shard.group), timeout);
        return None;
    }
    table.strangers.on_related(remote);
    table.update(shard.group, |it| !shard.has(node) && keep_later(&mut it.own, fact));
    drop(table);
    // A member from before the move may have missed merges. It is removed, and an empty member takes its place.
    let is_fit = shard.has(node) || created_at >= shard.since.index;
    let runs = local.parts.registry.handle(shard.group).is_some();
    (is_destination && is_fit && runs).then_some(ShardNote::Joined(
        shard.group,
        shard.since.index,
        incarnation,
    ))
}

/// The incarnation with which this host would join a shard as soon as it hears of it, although that has no leader.
pub(super) fn joins_unasked(local: &Local, table: &Table, shard: &Shard) -> Option<Incarnation> {
    match judge(local, table, shard, false, false) {
        Verdict::Join(incarnation) if local.is_vacant(table, shard.group) => Some(incarnation),
        Verdict::Join(_) | Verdict::Leave | Verdict::Unrelated(_) => None,
    }
}

/// What to do about a shard that has no member on this host.
fn judge(
    local: &Local,
    table: &Table,
    shard: &Shard,
    is_destination: bool,
    is_invited: bool,
) -> Verdict {
    let (pinned, incarnation) =
        (shard.incarnation(local.node()), local.incarnation_in(shard, None));
    // A replaced member keeps its keys until it is destroyed, and is reported for that.
    let beside =
        |own| if table.is_replaced(own) { Verdict::Leave } else { Verdict::Unrelated(Some(own)) };
    if pinned == Some(incarnation) {
        // It names this very disk, and may need this member to elect a leader. A parent that still has the key may be about to
        // create the member, with its data.
        let is_claimed = table.claimant(&KeyRange::single(&shard.keys.start)).is_some();
        let outdated = table.superseded_by(shard).next().map(beside);
        return if is_claimed {
            outdated.unwrap_or(Verdict::Leave)
        } else {
            Verdict::Join(incarnation)
        };
    }
    if let Some(own) = table.claimant(&shard.keys) {
        let lags = |it: &Shard| it.may_precede_split_of(shard) || shard.may_precede_split_of(it);
        let is_explained = table.shard(own).is_some_and(lags)
            || shard.history.is_some_and(|it| table.proof(it, &shard.keys.start).is_some());
        return if is_explained { Verdict::Leave } else { beside(own) };
    }
    if !shard.has(local.node()) && !is_destination {
        return Verdict::Leave;
    }
    // A shard of an earlier cluster names an earlier disk, as a shard does whose member was lost. Only a leader could admit
    // the new member. A voter that is not pinned needs none, so it joins the child of a shard that it has.
    let is_child = pinned.is_none()
        && table.before(&shard.keys.start).is_some_and(|it| it.shard.shares_a_disk(shard));
    if is_invited || is_child { Verdict::Join(incarnation) } else { Verdict::Unrelated(None) }
}
