//! What the shards of a host do with the notes of other hosts.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{GroupId, Membership, NodeId};
use raft_server_node::hosted::SnapshotGate;

use super::format::{Fact, Record, Request, ShardNote, Stage, decode, encode};
use super::gate::Gate;
use super::keys::KeyRange;
use super::local::Local;
use super::steps::{Operation, Step};
use super::table::keep_later;
use crate::connections::{Note, ShardPort};

/// The unknown groups that a host asks about in one heartbeat interval.
const QUESTIONS_MAX: usize = 1_024;
/// A host that knows so many ordinary groups of other hosts forgets them, and asks again.
const ORDINARY_MAX: usize = 1 << 17;

impl ShardPort for Local {
    fn has(&self, group: GroupId) -> bool {
        self.table().members.contains_key(&group)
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

    fn on_unknown_group(&self, group: GroupId, from: NodeId) {
        if self.is_ordinary(group, from) {
            return;
        }
        let mut table = self.table();
        let asks = self.is_vacant(&table, group)
            && table.asked.len() < QUESTIONS_MAX
            && table.asked.insert(group);
        drop(table);
        if asks {
            self.send(from, &ShardNote::Ask(group, None));
            let _ = self.parts.watcher.wires.send_note(from, &Note::Probe(group));
        }
    }

    fn on_ordinary_group(&self, group: GroupId) {
        let ordinary = &mut self.table().ordinary;
        if ordinary.len() >= ORDINARY_MAX {
            ordinary.clear();
        }
        ordinary.insert(group);
    }

    /// A host of release 0.1.2 has no shards, and answers no probe.
    fn is_ordinary(&self, group: GroupId, peer: NodeId) -> bool {
        self.parts.watcher.peer_space.is_unstated_by(peer) || self.table().ordinary.contains(&group)
    }

    fn on_note(&self, from: NodeId, note: &[u8]) {
        let Ok((note, _)) = decode(note) else { return };
        match note {
            ShardNote::Ask(group, key) => {
                let holder = key.and_then(|key| Some(self.table().holder(&key)?.group));
                if let Some(fact) = self.fact(group).or_else(|| self.fact(holder?)) {
                    self.send(from, &ShardNote::Tell(Box::new(fact)));
                }
            }
            ShardNote::Tell(fact) => on_fact(self, &fact).iter().for_each(|it| self.send(from, it)),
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

/// Creates an empty member of a shard that names or expects this host. Returns the response of a move's destination.
fn on_fact(local: &Local, fact: &Fact) -> Option<ShardNote> {
    let (shard, node, mut table) = (&fact.shard, local.node(), local.table());
    let is_destination = shard.moving().is_some_and(|it| it.to == node && !it.is_aborted);
    table.learn(fact);
    if local.is_vacant(&table, shard.group) {
        // A parent that still has the key may be about to create this member, with its data.
        let is_claimed = table.claimant(&KeyRange::single(&shard.keys.start)).is_some();
        if (shard.has(node) || is_destination) && !is_claimed {
            let incarnation = local.incarnation_in(shard, None);
            table.put(Record::new(shard.clone(), Membership::default(), Stage::Empty, incarnation));
        }
        return None;
    }
    let member = table.members.get(&shard.group).filter(|it| !it.is_leaving)?;
    let Record { incarnation, created_at, shard: ref own, .. } = member.record;
    if own.keys.start != shard.keys.start || own.history.is_some() && own.history != shard.history {
        return None;
    }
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
