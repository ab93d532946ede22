//! The replicated description of a shard. Its fields and variants are part of a format.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, Incarnation, LogId, LogIndex, Membership, NodeId};
use raft_server_node::hosted::history_of;
use serde::{Deserialize, Serialize};

use super::keys::KeyRange;

/// A group with the keys that it owns, as of one entry of its log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shard {
    /// The group.
    pub group: GroupId,
    /// Its keys. The start never changes.
    pub keys: KeyRange,
    /// Rises with each split and merge. If a key has passed from one shard to another, the later description has the higher
    /// epoch. A shard that is [created](super::Shards::create) begins at 0, whatever had its keys before.
    pub epoch: u64,
    /// The last entry that has changed this description.
    pub version: LogIndex,
    /// `None` before the first leader of a shard that was created.
    pub(super) history: Option<u64>,
    pub(super) seats: BTreeMap<NodeId, Seat>,
    pub(super) is_joint: bool,
    pub(super) change: Option<Change>,
    /// The entry that has begun the last change, or else the shard.
    pub(super) since: LogId,
}

/// What a shard is in the middle of. It takes part in one operation at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Activity {
    /// It has split, and waits until a quorum of this child has the data.
    Splitting(GroupId),
    /// It waits until every member of this source is frozen.
    Merging(GroupId),
    /// The merge is aborted. It waits until this source serves again.
    AbortingMerge(GroupId),
    /// It refuses requests, because this target is about to take its keys.
    Frozen(GroupId),
    /// It moves a member from the first host to the second.
    Moving(NodeId, NodeId),
}

/// Orders the commands of one key, also across splits, merges and restores: a later command has a higher token. The
/// [`LogId`] of a command alone can fall, since another shard has another log.
///
/// A [restore](super::Shards::restore) relies on the clock of a founder, as the [terms](raft_server_node::recovery::clock_floor) of
/// a restored cluster do. A shard that is [created](super::Shards::create) begins again.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct FencingToken {
    /// The [epoch](Shard::epoch) of the shard.
    pub epoch: u64,
    /// The index of the command.
    pub index: LogIndex,
}

/// One member in the membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Seat {
    pub(super) incarnation: Option<Incarnation>,
    pub(super) is_voter: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Change {
    Splitting(GroupId),
    Merging {
        merge: Merge,
        /// The end and the epoch after the merge.
        end: Option<Vec<u8>>,
        epoch: u64,
        /// The members that have yet to report the frozen source.
        awaited: BTreeSet<NodeId>,
    },
    Aborting(Merge),
    Frozen(Merge),
    Moving(Move),
}

/// Identifies one attempt to merge.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Merge {
    pub(super) target: GroupId,
    /// The entry of the target that has begun it.
    pub(super) attempt: LogIndex,
    pub(super) source: GroupId,
    /// The source freezes only in this version.
    pub(super) source_version: LogIndex,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Move {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// Whether `to` was no member before.
    pub(super) adds: bool,
    pub(super) is_aborted: bool,
}

impl Shard {
    /// The hosts of its voters and learners, ascending.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.seats.keys().copied()
    }

    /// Whether the member on this host votes.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.seats.get(&node).is_some_and(|seat| seat.is_voter)
    }

    /// The token of the command that [`execute`](super::ShardMachine::execute) gets with this id and this description.
    #[must_use]
    pub const fn fencing_token(&self, id: LogId) -> FencingToken {
        FencingToken { epoch: self.epoch, index: id.index }
    }

    /// The operation in progress.
    #[must_use]
    pub fn activity(&self) -> Option<Activity> {
        Some(match self.change.as_ref()? {
            Change::Splitting(child) => Activity::Splitting(*child),
            Change::Merging { merge, .. } => Activity::Merging(merge.source),
            Change::Aborting(merge) => Activity::AbortingMerge(merge.source),
            Change::Frozen(merge) => Activity::Frozen(merge.target),
            Change::Moving(it) => Activity::Moving(it.from, it.to),
        })
    }

    pub(super) fn new(
        group: GroupId,
        keys: KeyRange,
        first: LogId,
        membership: &Membership,
    ) -> Self {
        let seat = |node| {
            (
                node,
                Seat {
                    incarnation: membership.incarnation(node),
                    is_voter: membership.is_voter(node),
                },
            )
        };
        Self {
            group,
            keys,
            epoch: 0,
            version: first.index,
            history: history_of(membership).map(|id| id.0),
            seats: membership.members().into_iter().map(seat).collect(),
            is_joint: membership.is_joint(),
            change: None,
            since: first,
        }
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.seats.contains_key(&node)
    }

    pub(super) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.seats.get(&node)?.incarnation
    }

    /// Whether an operation may begin.
    pub(super) const fn is_idle(&self) -> bool {
        self.change.is_none() && !self.is_joint && self.history.is_some()
    }

    /// Whether both have their voters and learners on the same hosts.
    pub(super) fn is_aligned_with(&self, other: &Self) -> bool {
        self.members().eq(other.members())
            && self.members().all(|it| self.is_voter(it) == other.is_voter(it))
    }

    /// Whether this looks as if `other` was merged away: a shard owns its first key for as long as it exists. That is no
    /// proof, because the keys may have been given to a new shard.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.group != other.group
            && self.epoch > other.epoch
            && self.keys.contains(&other.keys.start)
    }

    /// Whether both pin the same incarnation on some host, which shards of different clusters do not.
    pub(super) fn shares_a_disk(&self, other: &Self) -> bool {
        let is_shared =
            |it| self.incarnation(it).is_some_and(|own| other.incarnation(it) == Some(own));
        self.members().any(is_shared)
    }

    /// Whether this looks like a parent that has yet to split `child` off.
    pub(super) fn may_precede_split_of(&self, child: &Self) -> bool {
        self.epoch < child.epoch
            && self.keys.can_split_at(&child.keys.start)
            && self.shares_a_disk(child)
    }

    /// The child or the source that it waits for.
    pub(super) fn partner(&self) -> Option<GroupId> {
        match self.change.as_ref()? {
            Change::Splitting(child) => Some(*child),
            Change::Merging { merge, .. } | Change::Aborting(merge) => Some(merge.source),
            Change::Frozen(_) | Change::Moving(_) => None,
        }
    }

    pub(super) const fn merging(&self) -> Option<Merge> {
        if let Some(Change::Merging { merge, .. }) = self.change { Some(merge) } else { None }
    }

    pub(super) const fn frozen(&self) -> Option<Merge> {
        if let Some(Change::Frozen(merge)) = self.change { Some(merge) } else { None }
    }

    pub(super) const fn moving(&self) -> Option<Move> {
        if let Some(Change::Moving(it)) = self.change { Some(it) } else { None }
    }

    /// Whether this source is not frozen for the merge, and never will be.
    pub(super) fn has_declined(&self, merge: Merge) -> bool {
        self.version > merge.source_version && self.frozen() != Some(merge)
    }
}
