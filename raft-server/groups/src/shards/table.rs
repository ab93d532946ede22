//! The shards of one host, and the keys that each claims. No I/O.
//!
//! A member claims the keys that it holds, and the keys of the snapshots that it installs. An empty member claims its
//! first key. No member is created within a claim except by a split, so no two members hold the same key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex};

use raft_core::{GroupId, Incarnation, LogId, LogIndex};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::format::{Fact, Record, Stage};
use super::keys::KeyRange;
use super::shard::Shard;

#[derive(Default)]
pub(super) struct Table {
    pub(super) members: BTreeMap<GroupId, Member>,
    /// The members by their first keys, except those that are merged.
    starts: BTreeMap<Vec<u8>, GroupId>,
    /// The keys of the snapshots that are being installed, by their groups and last entries.
    pub(super) incoming: BTreeMap<(GroupId, LogIndex), KeyRange>,
    /// The children that are being stored, each with its parent.
    pub(super) unborn: BTreeMap<GroupId, GroupId>,
    /// The groups without a member here that this host has lately asked about.
    pub(super) asked: BTreeSet<GroupId>,
    /// Groups of other hosts that are not shards.
    pub(super) ordinary: BTreeSet<GroupId>,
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
    /// Whether the shard is known to be merged away.
    pub(super) is_superseded: bool,
    /// Whether its removal from this host is decided.
    pub(super) is_leaving: bool,
    /// The descriptions in the last snapshots that were offered.
    pub(super) offered: Vec<(LogId, Shard)>,
    /// The latest facts about this shard, about a target that names it as its source, and about its partner.
    pub(super) own: Option<Box<Fact>>,
    pub(super) target: Option<Box<Fact>>,
    pub(super) partner: Option<Box<Fact>>,
    /// The member that the destination of its move runs.
    pub(super) destination: Option<Incarnation>,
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
        if record.stage == Stage::Holding {
            self.learn(&Fact::of(&record.shard));
        }
        let member = self.members.entry(group).or_insert_with(|| Member::new(record.clone()));
        if member.record.shard.since != since {
            (member.partner, member.destination, member.sent_at) = (None, None, None);
            member.begun_at = Instant::now();
        }
        member.record = record;
        // A parent whose split has failed may skip it by a snapshot. The host then has to join the child.
        self.unborn.retain(|_, parent| *parent != group);
        self.wake(group);
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        if let Some(member) = self.members.remove(&group) {
            self.release(group, &member.record.shard.keys.start);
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

    /// A member that claims one of these keys.
    pub(super) fn claimant(&self, keys: &KeyRange) -> Option<GroupId> {
        let installing = self.incoming.iter().find(|(_, it)| it.contains(&keys.start));
        let holder = self.holder(&keys.start).map(|shard| shard.group);
        self.starting_in(keys).chain(holder).chain(installing.map(|(of, _)| of.0)).next()
    }

    /// Whether a member may hold the keys of a snapshot. Returns the frozen source that the snapshot replaces, if any. The
    /// error is a member that is in the way.
    pub(super) fn room_for(&self, shard: &Shard) -> Result<Option<GroupId>, GroupId> {
        let source =
            self.source_of(shard.group).filter(|it| shard.supersedes(it)).map(|it| it.group);
        let is_other = |&group: &GroupId| group != shard.group && Some(group) != source;
        self.starting_in(&shard.keys).find(is_other).map_or(Ok(source), Err)
    }

    /// The source that is frozen on this host for the merge that a target is in.
    pub(super) fn source_of(&self, target: GroupId) -> Option<&Shard> {
        let merge = self.shard(target)?.merging()?;
        let stays = !self.members.get(&merge.source)?.is_leaving;
        self.shard(merge.source).filter(|source| stays && source.frozen() == Some(merge))
    }

    /// Decides to remove a member, unless a target on this host may still apply its merge.
    pub(super) fn begin_leaving(&mut self, group: GroupId) -> bool {
        let merge = self.shard(group).and_then(Shard::frozen);
        let source = merge.and_then(|merge| self.source_of(merge.target));
        let is_needed = source.is_some_and(|source| source.group == group);
        self.members.get_mut(&group).filter(|_| !is_needed).map(|it| it.is_leaving = true).is_some()
    }

    /// Passes a fact to the other members that it concerns.
    pub(super) fn learn(&mut self, fact: &Fact) {
        let shard = &fact.shard;
        for group in Vec::from_iter(self.starting_in(&shard.keys)) {
            self.update(group, |it| {
                shard.supersedes(&it.record.shard)
                    && !std::mem::replace(&mut it.is_superseded, true)
            });
        }
        if let Some(source) = shard.partner() {
            self.update(source, |it| keep_later(&mut it.target, fact));
        }
        let before = (Unbounded, Excluded(&*shard.keys.start));
        if let Some((_, &previous)) = self.starts.range::<[u8], _>(before).next_back() {
            self.update(previous, |it| {
                it.record.shard.partner() == Some(shard.group) && keep_later(&mut it.partner, fact)
            });
        }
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

    /// The member that has been due for longest, except these.
    pub(super) fn take_due(&mut self, busy: &BTreeSet<GroupId>) -> Option<GroupId> {
        let group = self.due.remove(self.due.iter().position(|it| !busy.contains(it))?)?;
        self.members.entry(group).and_modify(|member| member.is_due = false);
        Some(group)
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
    fn new(record: Record) -> Self {
        Self {
            record,
            fence: Arc::default(),
            life: Arc::default(),
            is_superseded: false,
            is_leaving: false,
            offered: Vec::new(),
            own: None,
            target: None,
            partner: None,
            destination: None,
            begun_at: Instant::now(),
            sent_at: None,
            next_host: 0,
            is_due: false,
        }
    }
}

/// Returns whether the fact has a later description than the known one.
pub(super) fn keep_later(known: &mut Option<Box<Fact>>, fact: &Fact) -> bool {
    let order = |it: &Fact| ((it.shard.epoch, it.shard.version), it.applied);
    let before = known.as_deref().map(order);
    if before < Some(order(fact)) {
        *known = Some(Box::new(fact.clone()));
    }
    before.is_none_or(|before| before.0 < order(fact).0)
}
