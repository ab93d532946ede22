//! The load, size and lag of all groups of a host.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{GroupId, LogIndex, NodeId};
use raft_server_node::{Health, Leadership, NodeCounters, Problem, ProblemKind};

use super::explanation::HostExplanation;
use super::status::HostStatus;

/// The result of [`GroupHost::report`](crate::GroupHost::report).
#[derive(Clone, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct HostReport {
    /// The figures of the host.
    pub status: HostStatus,
    /// The sums of the groups' counters. They never fall, because a group of an earlier report still counts when it has
    /// stopped. A sync of the shared log counts once for each group that waited for it.
    pub counters: NodeCounters,
    /// Whether each peer is connected.
    pub peers: BTreeMap<NodeId, bool>,
    /// Whether the disk has less free space than its reserve.
    pub is_low_on_space: bool,
    /// As [`GroupHost::explain`](crate::GroupHost::explain), with the problems that only the drivers of the groups know.
    pub explanation: HostExplanation,
    /// All groups of the host, ascending.
    pub groups: Vec<GroupReport>,
}

/// One group of a host.
#[derive(Clone, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// Its member on this host; `None` if the member is not running.
    pub member: Option<MemberReport>,
}

/// A running member. Its counts begin at its start: subtract an earlier report to get rates.
#[derive(Clone, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct MemberReport {
    /// Its role, term and leader.
    pub leadership: Leadership,
    /// How fit it is to lead.
    pub health: Health,
    /// The voters of the last membership that it knows to be committed, ascending.
    pub voters: Vec<NodeId>,
    /// Whether it sleeps.
    pub is_asleep: bool,
    /// Whether it has proof of its removal.
    pub is_removed: bool,
    /// The entries that it has applied, wherever they were proposed.
    pub applied_entries: u64,
    /// The time that its state machine has spent on these entries.
    pub apply_time: Duration,
    /// The reads of callers on this host.
    pub reads: u64,
    /// The size of its latest snapshot, if it keeps one.
    pub snapshot_bytes: Option<u64>,
    /// False if it has not responded in time. The following fields are then older, or zero.
    pub is_current: bool,
    /// The last entry that it knows to be committed.
    pub commit_index: LogIndex,
    /// The approximate size of the entries in its log.
    pub log_bytes: u64,
    /// The committed entries that it has heard of, and has not applied.
    pub apply_lag_entries: u64,
    /// At a leader: the entries that the slowest follower has not acknowledged in this term.
    pub follower_lag_entries: Option<u64>,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// At a leader of a group with a witness: its [full copies](raft_core::Node::full_copies), without the members that have
    /// lost their disks.
    pub full_copies: Option<usize>,
    /// Its [problems](raft_server_node::NodeHandle::own_problems), the most urgent first.
    pub problems: Vec<Problem>,
}

impl HostReport {
    /// The members that are running.
    pub fn members(&self) -> impl Iterator<Item = &MemberReport> + Clone {
        self.groups.iter().filter_map(|group| group.member.as_ref())
    }

    /// How many members [have no leader](ProblemKind::NoLeader), without the removed members.
    #[must_use]
    pub fn leaderless(&self) -> usize {
        let is_unled = |it: &MemberReport| {
            it.leadership.leader.is_none()
                || it.problems.iter().any(|it| it.kind == ProblemKind::NoLeader)
        };
        self.members().filter(|it| is_unled(it) && !it.is_removed).count()
    }

    /// How many groups this host leads without a connection to one of their voters.
    #[must_use]
    pub fn under_replicated(&self) -> usize {
        let is_lost = |voter| self.peers.get(voter) == Some(&false);
        let led = self.members().filter(|it| it.leadership.role == raft_core::RoleKind::Leader);
        led.filter(|it| it.voters.iter().any(is_lost)).count()
    }
}
