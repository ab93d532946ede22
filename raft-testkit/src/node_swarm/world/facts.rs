//! What the simulator knows of the groups, from the steps of their cores. No node has to tell it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::{GroupId, Identity, Incarnation, LogId, LogIndex, Membership, Node, NodeId};
use raft_server_node::HistoryId;
use raft_server_node::hosted::history_of;
use serde_json::json;

use crate::step_log;

/// A member on one disk.
pub(super) type MemberId = (GroupId, NodeId, Incarnation);

#[derive(Default)]
pub(super) struct Facts {
    /// As of the last step of each, also if it has ended.
    members: BTreeMap<MemberId, Member>,
    /// The highest commit index of each group, and the membership at it.
    committed: BTreeMap<GroupId, (LogIndex, Arc<Membership>)>,
    /// The shards that another one has taken.
    pub(super) merged: BTreeSet<GroupId>,
    /// The members whose records a host has found damaged.
    damaged: BTreeSet<MemberId>,
}

struct Member {
    /// The one in force, and the index of its entry.
    membership: (LogIndex, Arc<Membership>),
    /// The last one that it knows to be committed.
    committed: Arc<Membership>,
    /// Its log has the entries after `base`, and is durable up to `stored`.
    base: LogId,
    stored: LogId,
    /// Whether its disk and its state machine have work, with how far each has got.
    waits: [Option<LogIndex>; 2],
}

impl Facts {
    /// If no core has known its committed membership before, returns the one that it follows: itself for a new group.
    pub(super) fn on_step(&mut self, core: &Node) -> Option<Arc<Membership>> {
        let Identity { group, node, incarnation, .. } = core.config().identity();
        let version = core.membership_at(core.last_log().index).map(|it| it.0).unwrap_or_default();
        let (base, index) = (core.log_base(), core.persisted_index());
        let stored = core.term_at(index).map_or(base, |term| LogId::new(term, index));
        let membership = (version, Arc::clone(core.membership()));
        let (applied, is_restoring) = (core.applied_index(), core.restoring_to().is_some());
        let applies = applied < index.min(core.commit_index()) && !is_restoring;
        let waits = [(index < core.last_log().index).then_some(index), applies.then_some(applied)];
        let (commit, committed) = (core.commit_index(), core.committed_membership());
        let member = Member { membership, committed: Arc::clone(committed), base, stored, waits };
        self.members.insert((group, node, incarnation), member);

        let known = self.committed.get(&group);
        if committed.voters.is_empty() || known.is_some_and(|known| known.0 >= commit) {
            return None;
        }
        let before = self.committed.insert(group, (commit, Arc::clone(committed)));
        before.map_or_else(
            || Some(Arc::clone(committed)),
            |it| Some(it.1).filter(|it| it != committed),
        )
    }

    pub(super) fn on_damaged(&mut self, group: GroupId, node: NodeId) {
        step_log::note("destroyed", || json!([node, group]));
        self.damaged.extend(self.members.keys().filter(|it| (it.0, it.1) == (group, node)));
    }

    pub(super) fn is_damaged(&self, member: MemberId) -> bool {
        self.damaged.contains(&member)
    }

    /// Whether a member of another group on this machine was damaged.
    pub(super) fn has_damaged_other(&self, group: GroupId, node: NodeId) -> bool {
        self.damaged.iter().any(|it| it.0 != group && it.1 == node)
    }

    pub(super) fn has_run(&self, member: MemberId) -> bool {
        self.members.contains_key(&member)
    }

    pub(super) fn history(&self, group: GroupId) -> Option<HistoryId> {
        history_of(&self.committed.get(&group)?.1)
    }

    /// Whether it knows that the identity of its group is committed.
    pub(super) fn is_bound(&self, member: MemberId) -> bool {
        self.members.get(&member).is_some_and(|it| history_of(&it.committed).is_some())
    }

    pub(super) fn has_had(&self, group: GroupId, node: NodeId) -> bool {
        self.members.keys().any(|it| (it.0, it.1) == (group, node))
    }

    pub(super) fn waits(&self, member: MemberId) -> [Option<LogIndex>; 2] {
        self.members.get(&member).map(|it| it.waits).unwrap_or_default()
    }

    pub(super) fn commit_index(&self, group: GroupId) -> LogIndex {
        self.committed.get(&group).map(|it| it.0).unwrap_or_default()
    }

    /// The groups that hold keys, with their committed memberships.
    pub(super) fn groups(&self) -> Vec<(GroupId, Arc<Membership>)> {
        let live = self.committed.iter().filter(|(group, _)| !self.merged.contains(group));
        live.map(|(&group, (_, membership))| (group, Arc::clone(membership))).collect()
    }

    /// The committed membership of a group, and each later one that a log has.
    pub(super) fn memberships(&self, group: GroupId) -> Vec<Arc<Membership>> {
        let Some((commit, committed)) = self.committed.get(&group) else { return Vec::new() };
        let in_force = self.members.iter().filter(|(id, _)| id.0 == group);
        let later = in_force.map(|(_, it)| &it.membership).filter(|(version, _)| version > commit);
        [committed].into_iter().chain(later.map(|it| &it.1)).cloned().collect()
    }

    /// The full voters among these that the log of one of the witnesses among them can bring up to date.
    pub(super) fn full_copies(
        &self,
        group: GroupId,
        membership: &Membership,
        counts: impl Fn(NodeId) -> bool,
    ) -> usize {
        let log_of = |node| self.members.get(&(group, node, membership.incarnation(node)?));
        let witnesses =
            membership.voters.iter().filter(|&&it| membership.is_witness(it) && counts(it));
        let base =
            witnesses.filter_map(|&it| Some(log_of(it)?.base)).min().unwrap_or(LogId::ORIGIN);
        let reaches = |it: &Member| it.stored >= base && it.stored.index >= base.index;
        // A founder that no leader has met has only the first entry, and a witness may begin after the second.
        let is_unmet = |node| membership.incarnation(node).is_none();
        let continues = |node| {
            log_of(node).is_none_or(reaches) && (base <= LogId::FIRST_STATE || !is_unmet(node))
        };
        membership.full_voters().filter(|&it| counts(it) && continues(it)).count()
    }
}
