//! The shards of one host, and the keys that each claims. No I/O.
//!
//! A member claims the keys that it holds, and the keys of the snapshots that it installs. An empty member claims its
//! first key. No member is created within a claim except by a split, so no two members hold the same key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex};

use raft_core::{GroupId, Incarnation, LogId, LogIndex, NodeId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::format::{Fact, Record, Stage};
use super::keys::KeyRange;
use super::lineage::MergedShard;
use super::moves::Mover;
use super::proof::Proof;
use super::shard::Shard;
use super::strangers::Strangers;

#[derive(Default)]
pub(super) struct Table {
    pub(super) members: BTreeMap<GroupId, Member>,
    /// The members by their first keys, except those that are merged.
    starts: BTreeMap<Vec<u8>, GroupId>,
    /// The keys of the snapshots that are being installed, by their groups and last entries.
    pub(super) incoming: BTreeMap<(GroupId, LogIndex), KeyRange>,
    /// The children that are being stored, each with its parent.
    pub(super) unborn: BTreeMap<GroupId, GroupId>,
    /// The groups whose records cannot be read. Their ids are in use until the embedder has destroyed them.
    pub(super) damaged: BTreeSet<GroupId>,
    pub(super) strangers: Strangers,
    /// Groups that are not shards, each with a host that has said so. A host of an earlier cluster speaks only for itself.
    pub(super) ordinary: BTreeSet<(GroupId, NodeId)>,
    /// The members that may have a duty, each once.
    due: VecDeque<GroupId>,
    pub(super) has_due: Arc<Notify>,
}

pub(super) struct Member {
    /// As it is durable in the engine, unless the member has never started.
    pub(super) record: Record,
    /// Locked during calls of its state machine, and before the table. True once a target takes its data.
    pub(super) fence: Arc<Mutex<bool>>,
    /// Locked while it is created or removed.
    pub(super) life: Arc<tokio::sync::Mutex<()>>,
    /// Why it may be deleted, if another host has sent the proof of its merge, or the embedder has destroyed it.
    pub(super) proof: Option<Proof>,
    /// The shard that names this one as replaced, until that is in the record.
    pub(super) successor: Option<GroupId>,
    /// The hosts of a shard that seems to have taken its keys. They are asked for that proof.
    pub(super) rivals: Vec<NodeId>,
    /// Whether its removal from this host is decided.
    pub(super) is_leaving: bool,
    /// If the proof is a removal: the entry after which its log must not name it again.
    pub(super) removed_at: Option<LogIndex>,
    /// The split that another host has applied, once this member was restarted to learn of its commit.
    pub(super) committed_split: Option<LogId>,
    /// The descriptions in the last snapshots that were offered.
    pub(super) offered: Vec<(LogId, Shard)>,
    /// The latest facts about this shard, about a target that names it as its source, and about its partner.
    pub(super) own: Option<Box<Fact>>,
    pub(super) target: Option<Box<Fact>>,
    pub(super) partner: Option<Box<Fact>>,
    /// The member that the destination of its move runs.
    pub(super) destination: Option<Incarnation>,
    /// Only while it moves a member.
    pub(super) mover: Option<Box<Mover>>,
    /// When this process has learned of the operation in progress.
    pub(super) begun_at: Instant,
    /// When it has last sent notes, and where it continues in the list of hosts.
    pub(super) sent_at: Option<Instant>,
    pub(super) next_host: usize,
    is_due: bool,
}

impl Table {
    /// Adds a member, or replaces its record.
    pub(super) fn put(&mut self, record: Record) {
        let Shard { group, ref keys, since, .. } = record.shard;
        if record.stage == Stage::Merged {
            self.release(group, &keys.start);
        } else {
            self.starts.insert(keys.start.clone(), group);
        }
        let fact = record.held().filter(|_| !record.is_replaced()).map(|_| record.fact());
        if !self.members.contains_key(&group) {
            self.strangers.on_member_changed(group);
        }
        let member = self.members.entry(group).or_insert_with(|| Member::new(record.clone()));
        if member.record.shard.since != since {
            (member.partner, member.destination, member.sent_at) = (None, None, None);
            member.begun_at = Instant::now();
        }
        let mover = member.mover.take().filter(|_| member.record.shard.since == since);
        member.mover = Mover::after(mover, &record.shard, record.lineage.begun);
        member.record = record;
        fact.iter().for_each(|fact| self.learn(fact));
        // A parent whose split has failed may skip it by a snapshot. The host then has to join the child.
        self.unborn.retain(|_, parent| *parent != group);
        self.wake(group);
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        if let Some(member) = self.members.remove(&group) {
            self.release(group, &member.record.shard.keys.start);
            self.strangers.on_member_changed(group);
            self.unborn.retain(|_, parent| *parent != group);
        }
    }

    /// Ends the claims of a group's snapshots up to this entry.
    pub(super) fn end_installs(&mut self, group: GroupId, up_to: LogIndex) {
        self.incoming.retain(|&(of, last), _| of != group || last > up_to);
    }

    /// The description that a member with data has applied.
    pub(super) fn shard(&self, group: GroupId) -> Option<&Shard> {
        let record = &self.members.get(&group)?.record;
        record.held().map(|_| &record.shard)
    }

    pub(super) fn holder(&self, key: &[u8]) -> Option<&Shard> {
        let (_, &group) = self.starts.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        self.shard(group).filter(|shard| shard.keys.contains(key))
    }

    /// As [`holder`](Self::holder), unless that is replaced.
    pub(super) fn owner(&self, key: &[u8]) -> Option<&Record> {
        Some(&self.members.get(&self.holder(key)?.group)?.record).filter(|it| !it.is_replaced())
    }

    pub(super) fn is_replaced(&self, group: GroupId) -> bool {
        self.members.get(&group).is_some_and(|it| it.record.is_replaced())
    }

    /// A member that claims one of these keys.
    pub(super) fn claimant(&self, keys: &KeyRange) -> Option<GroupId> {
        self.claimants(keys).next()
    }

    /// Claims an id and lost keys for a restore. Returns the empty members that have to leave: an old shard makes this host
    /// join again whenever those keys are free. The error is a member that has some of them, or a snapshot with them.
    pub(super) fn claim(
        &mut self,
        group: GroupId,
        keys: &KeyRange,
    ) -> Result<Vec<GroupId>, GroupId> {
        let has_data = |&it: &GroupId| {
            self.shard(it).is_some() || self.incoming.keys().any(|&(of, _)| of == it)
        };
        self.claimants(keys).find(has_data).map_or(Ok(()), Err)?;
        let empty = Vec::from_iter(self.starting_in(keys));
        for &other in &empty {
            self.update(other, |it| it.proof.replace(Proof::Restore(group)).is_none());
        }
        self.incoming.insert((group, LogIndex::ZERO), keys.clone());
        self.unborn.insert(group, group);
        Ok(empty)
    }

    /// The new shard that has [claimed](Self::claim) one of these keys.
    pub(super) fn restoring(&self, keys: &KeyRange) -> Option<GroupId> {
        let mut claims = self.incoming.iter().filter(|(of, _)| of.1 == LogIndex::ZERO);
        claims.find(|(_, it)| it.overlaps(keys)).map(|(of, _)| of.0)
    }

    /// Ends a [claim](Self::claim).
    pub(super) fn end_claim(&mut self, group: GroupId) {
        self.end_installs(group, LogIndex::ZERO);
        self.unborn.remove(&group);
        for member in self.members.values_mut() {
            member.proof.take_if(|it| matches!(*it, Proof::Restore(by) if by == group));
        }
    }

    /// Whether a member may hold the keys of a snapshot. Returns the frozen source that the snapshot replaces, if any. The
    /// error is a member that is in the way.
    pub(super) fn room_for(&self, shard: &Shard) -> Result<Option<GroupId>, GroupId> {
        let source =
            self.source_of(shard.group).filter(|it| shard.supersedes(it)).map(|it| it.group);
        let is_other = |&group: &GroupId| group != shard.group && Some(group) != source;
        self.starting_in(&shard.keys).find(is_other).map_or(Ok(source), Err)
    }

    /// Whether the snapshot of a target proves the merge of this frozen source, or other proof is known. The target may have
    /// aborted that merge, and have taken the keys from a shard that was created in place of the source.
    pub(super) fn may_replace(&self, source: GroupId, snapshot: &Shard) -> bool {
        self.shard(snapshot.group).is_some_and(|target| target.since == snapshot.since)
            || self.members.get(&source).is_some_and(|it| it.proof.is_some())
    }

    /// The source that is frozen on this host for the merge that a target is in.
    pub(super) fn source_of(&self, target: GroupId) -> Option<&Shard> {
        let merge = self.shard(target)?.merging()?;
        let stays = !self.members.get(&merge.source)?.is_leaving;
        let named = self.members.get(&target)?.record.partner_history();
        let is_named = |source: &Shard| named.is_none() || named == source.history;
        self.shard(merge.source).filter(|it| stays && it.frozen() == Some(merge) && is_named(it))
    }

    /// The target on this host that may still apply its merge with this source.
    pub(super) fn target_of(&self, source: GroupId) -> Option<GroupId> {
        let target = self.shard(source)?.frozen()?.target;
        (self.source_of(target)?.group == source).then_some(target)
    }

    /// Decides to remove a member, unless a target on this host may still apply its merge. A replaced target does so only in
    /// a salvage, which does not stand against the order to destroy the member.
    pub(super) fn begin_leaving(
        &mut self,
        group: GroupId,
        removed_at: Option<LogIndex>,
        is_destroyed: bool,
    ) -> bool {
        let target = self.target_of(group);
        let is_needed = target.is_some_and(|it| !(is_destroyed && self.is_replaced(it)));
        let member = self.members.get_mut(&group).filter(|_| !is_needed);
        member.map(|it| (it.is_leaving, it.removed_at) = (true, removed_at)).is_some()
    }

    /// Passes a fact to the other members that it concerns. Ids and versions repeat in another cluster, so the histories
    /// must match too.
    pub(super) fn learn(&mut self, fact: &Fact) {
        let shard = &fact.shard;
        for group in Vec::from_iter(self.superseded_by(shard)) {
            self.members.entry(group).and_modify(|it| it.rivals = shard.members().collect());
        }
        if let Some(source) = shard.partner().and_then(|it| self.shard(it))
            && fact
                .partner
                .map_or_else(|| self.is_near(shard, source), |it| Some(it) == source.history)
        {
            self.update(source.group, |it| keep_later(&mut it.target, fact));
        }
        if let Some(previous @ Record { shard: own, .. }) = self.before(&shard.keys.start)
            && own.partner() == Some(shard.group)
            && previous
                .partner_history()
                .map_or_else(|| self.is_near(shard, own), |it| Some(it) == shard.history)
        {
            self.update(own.group, |it| keep_later(&mut it.partner, fact));
        }
    }

    /// The members that look as if this shard had taken their keys.
    pub(super) fn superseded_by(&self, shard: &Shard) -> impl Iterator<Item = GroupId> {
        self.starting_in(&shard.keys)
            .filter(|it| self.members.get(it).is_some_and(|it| shard.supersedes(&it.record.shard)))
    }

    /// The member with the last first key before this key.
    pub(super) fn before(&self, key: &[u8]) -> Option<&Record> {
        let (_, group) = self.starts.range::<[u8], _>((Unbounded, Excluded(key))).next_back()?;
        Some(&self.members.get(group)?.record)
    }

    /// The shard that has this key here, with its proof that a history which began at that key was merged away.
    pub(super) fn proof(&self, history: u64, start: &[u8]) -> Option<(GroupId, MergedShard)> {
        let holder = self.holder(start)?.group;
        Some((holder, self.members.get(&holder)?.record.lineage.proof(history)?.clone()))
    }

    /// The shard on another host that has proved the merge of this member.
    pub(super) fn heir(&self, group: GroupId) -> Option<GroupId> {
        let Proof::Merge { shard, .. } = self.members.get(&group)?.proof? else { return None };
        Some(shard)
    }

    /// Takes the proof of a merge from the member of a shard on another host.
    pub(super) fn on_merged(&mut self, shard: GroupId, host: NodeId, merged: &MergedShard) {
        let Some(&group) = self.starts.get(&merged.start) else { return };
        let proof = Proof::Merge { shard, host, epoch: merged.epoch };
        self.update(group, |it| {
            it.record.shard.history == Some(merged.history) && it.proof.replace(proof).is_none()
        });
    }

    /// The shard that has this key here, if it names a history which began at that key as replaced.
    pub(super) fn successor(&self, history: u64, start: &[u8]) -> Option<(GroupId, MergedShard)> {
        let group = self.owner(start)?.shard.group;
        Some((group, self.replaced_by(group).find(|it| it.history == history)?.clone()))
    }

    /// The histories that a shard names as replaced. A restore that has not reached its first leader may still be given up.
    pub(super) fn replaced_by(&self, group: GroupId) -> impl Iterator<Item = &MergedShard> {
        let record = self.members.get(&group).map(|it| &it.record);
        let is_final =
            |it: &&Record| it.held().is_some() && !it.is_replaced() && !it.extension.awaits_epoch;
        record.filter(is_final).into_iter().flat_map(|record| {
            record.extension.replaced.iter().filter(|it| record.shard.keys.contains(&it.start))
        })
    }

    /// Learns from a member of the shard `by` that a history is replaced.
    pub(super) fn on_replaced(&mut self, by: GroupId, replaced: &MergedShard) {
        let Some(&group) = self.starts.get(&replaced.start) else { return };
        self.update(group, |it| {
            it.record.shard.history == Some(replaced.history) && it.successor.replace(by).is_none()
        });
    }

    /// Changes a member, and wakes it if `change` returns true.
    pub(super) fn update(&mut self, group: GroupId, change: impl FnOnce(&mut Member) -> bool) {
        if self.members.get_mut(&group).is_some_and(change) {
            self.wake(group);
        }
    }

    pub(super) fn wake(&mut self, group: GroupId) {
        if let Some(member) = self.members.get_mut(&group).filter(|it| !it.is_due) {
            member.is_due = true;
            self.due.push_back(group);
            self.has_due.notify_one();
        }
    }

    pub(super) fn wake_damaged(&mut self) {
        let undue =
            Vec::from_iter(self.damaged.iter().filter(|it| !self.due.contains(it)).copied());
        self.due.extend(undue);
    }

    /// The member that has been due for longest, except these.
    pub(super) fn take_due(&mut self, busy: &BTreeSet<GroupId>) -> Option<GroupId> {
        let group = self.due.remove(self.due.iter().position(|it| !busy.contains(it))?)?;
        self.members.entry(group).and_modify(|member| member.is_due = false);
        Some(group)
    }

    /// Whether a shard is of the same cluster as a member. For a merge whose source release 0.1.3 has not stored.
    fn is_near(&self, shard: &Shard, member: &Shard) -> bool {
        self.shard(shard.group)
            .map_or_else(|| shard.shares_a_disk(member), |it| it.history == shard.history)
    }

    fn claimants(&self, keys: &KeyRange) -> impl Iterator<Item = GroupId> {
        let installing = self.incoming.iter().filter(|(_, it)| it.overlaps(keys));
        let holder = self.holder(&keys.start).map(|shard| shard.group);
        self.starting_in(keys).chain(holder).chain(installing.map(|(of, _)| of.0))
    }

    fn starting_in(&self, keys: &KeyRange) -> impl Iterator<Item = GroupId> {
        let later = self.starts.range::<[u8], _>((Included(&*keys.start), Unbounded));
        later.take_while(|(start, _)| keys.contains(start)).map(|(_, &group)| group)
    }

    fn release(&mut self, group: GroupId, start: &[u8]) {
        if self.starts.get(start) == Some(&group) {
            self.starts.remove(start);
        }
        self.end_installs(group, LogIndex(u64::MAX));
    }
}

impl Member {
    /// Whether it has to ask other hosts, although its shard may have a leader.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.record.shard.change.is_some() || self.proof.is_some() || !self.rivals.is_empty()
    }

    fn new(record: Record) -> Self {
        Self {
            record,
            fence: Arc::default(),
            life: Arc::default(),
            proof: None,
            successor: None,
            rivals: Vec::new(),
            is_leaving: false,
            removed_at: None,
            committed_split: None,
            offered: Vec::new(),
            own: None,
            target: None,
            partner: None,
            destination: None,
            mover: None,
            begun_at: Instant::now(),
            sent_at: None,
            next_host: 0,
            is_due: false,
        }
    }
}

/// Returns whether the fact has a later description than the known one. Those of two histories have no order.
pub(super) fn keep_later(known: &mut Option<Box<Fact>>, fact: &Fact) -> bool {
    let order = |it: &Fact| ((it.shard.epoch, it.shard.version), it.applied);
    let before = known.as_deref().filter(|it| it.shard.history == fact.shard.history).map(order);
    if before < Some(order(fact)) {
        *known = Some(Box::new(fact.clone()));
    }
    before.is_none_or(|before| before.0 < order(fact).0)
}

#[cfg(test)]
mod tests {
    use raft_core::{Membership, Term};

    use super::super::steps::{Operation, Step, after_step};
    use super::*;

    /// The target and the source of a merge in one of several clusters, which differ only in their disks and histories.
    fn merging(cluster: u64) -> [Record; 2] {
        let (mut members, disk) = (Membership::of_voters([NodeId(1)]), Incarnation(cluster));
        members.nodes.entry(NodeId(1)).or_default().incarnation = Some(disk);
        let shard = |group, keys| Shard {
            history: Some(10 * cluster + group),
            ..Shard::new(GroupId(group), keys, LogId::FIRST_STATE, &members)
        };
        let (target, source) =
            (shard(1, KeyRange::new(b"a", b"m")), shard(2, KeyRange::new(b"m", b"z")));
        let step = Step::Begin(target.version, Operation::Merge { source: source.clone().into() });
        let target = after_step(&target, &step, LogId::FIRST_STATE).unwrap();
        let [mut target, source] =
            [target, source].map(|it| Record::new(it, members.clone(), Stage::Holding, disk));
        target.lineage.source = source.shard.history;
        [target, source]
    }

    /// The source would freeze for good, or thaw while its own target takes its keys.
    #[tokio::test]
    async fn merge_of_another_cluster_does_not_reach_a_source_with_the_same_id() {
        for (cluster, is_of_release_0_1_3) in [(1, false), (1, true), (2, false), (2, true)] {
            let ([_, source], [target, _]) = (merging(1), merging(cluster));
            let mut table = Table::default();
            table.put(source);
            let fact = if is_of_release_0_1_3 { Fact::of(&target.shard) } else { target.fact() };
            table.learn(&fact);
            assert_eq!(table.members[&GroupId(2)].target.is_some(), cluster == 1);
        }
    }

    #[tokio::test]
    async fn snapshot_replaces_a_frozen_source_only_with_the_proof_of_its_merge() {
        let [target, source] = merging(1);
        let keys = KeyRange::new(b"a", b"z");
        let merged = Shard { keys, epoch: 1, change: None, ..target.shard.clone() };
        let after_another = Shard { since: LogId::new(Term(9), LogIndex(9)), ..merged.clone() };
        let mut table = Table::default();
        [target, source].into_iter().for_each(|it| table.put(it));
        assert!(table.may_replace(GroupId(2), &merged));
        for (history, is_proven) in [(22, false), (12, true)] {
            let proof = MergedShard { epoch: 1, history, start: b"m".into() };
            table.on_merged(GroupId(1), NodeId(2), &proof);
            assert_eq!(table.may_replace(GroupId(2), &after_another), is_proven);
        }
    }

    /// A restore goes on when its caller is gone, and the next call may name other keys.
    #[tokio::test]
    async fn restore_claims_only_keys_that_are_free_or_have_an_empty_member() {
        let ([target, source], mut table) = (merging(1), Table::default());
        table.put(target);
        table.put(Record { stage: Stage::Empty, ..source });
        assert_eq!(table.claim(GroupId(3), &KeyRange::new(b"a", b"z")), Err(GroupId(1)));
        assert_eq!(table.claim(GroupId(3), &KeyRange::new(b"t", b"z")), Ok(vec![]));
        assert_eq!(table.claim(GroupId(4), &KeyRange::new(b"m", b"z")), Err(GroupId(3)));
        assert_eq!(table.restoring(&KeyRange::new(b"m", b"z")), Some(GroupId(3)));
        table.end_claim(GroupId(3));
        assert_eq!(table.claim(GroupId(4), &KeyRange::new(b"m", b"z")), Ok(vec![GroupId(2)]));
    }

    /// The target would end an aborted merge while its own source is still frozen.
    #[tokio::test]
    async fn source_of_another_cluster_does_not_reach_a_target() {
        for cluster in [1, 2] {
            let ([target, _], [_, source]) = (merging(1), merging(cluster));
            let mut table = Table::default();
            table.put(target);
            table.learn(&source.fact());
            assert_eq!(table.members[&GroupId(1)].partner.is_some(), cluster == 1);
        }
    }
}
