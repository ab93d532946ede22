//! What a host waits for.

use std::fmt;
use std::time::Duration;

use raft_core::{GroupId, Incarnation, NodeId, ReadableBytes};
use raft_server_node::{Problem, RefusedSnapshot};

use super::status::HostStatus;

/// What a host waits for at one moment, and why. Displayed as one line for its status and one for each finding.
///
/// [`NodeHandle::explain`](raft_server_node::NodeHandle::explain) explains one group.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct HostExplanation {
    /// The host.
    pub node: NodeId,
    /// Its figures.
    pub status: HostStatus,
    /// Empty if all is well. At most [`Finding::GROUPS_MAX`] of one kind name a group.
    pub findings: Vec<Finding>,
}

/// One thing that holds up groups of a host. Displayed in words.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Finding {
    /// The host has stopped, for this reason.
    Stopped(String),
    /// This host and a peer do not hear each other. With the reason, if the peer refuses this host.
    PeerUnconnected(NodeId, Option<String>),
    /// There is no connection to this peer, and no address of it.
    PeerWithoutAddress(NodeId),
    /// Leaders have sent messages for about so many groups that this host does not have.
    UnknownGroups(usize),
    /// The member of this group at a peer refuses that of this host, for this reason.
    GroupRefused(GroupId, NodeId, String),
    /// The write to the log that is in progress has taken this long.
    SlowLogWrite(Duration),
    /// A call of the state machine of this group has taken this long.
    StateMachineHeld(GroupId, Duration),
    /// So many groups are in the log, and were not recovered.
    NotRecovered(usize),
    /// So many groups wait for a call of `recover` that is in progress.
    Recovering(usize),
    /// So many groups have work, and wait for the runtime.
    Overloaded(usize),
    /// A group has stopped or has failed to start, for this reason.
    GroupStopped(GroupId, String),
    /// So many groups know no leader, these among them.
    WithoutLeader(usize, Vec<GroupId>),
    /// So many groups wait for their turn to campaign.
    ElectionsQueued(usize),
    /// So many snapshots wait for their turn.
    SnapshotsQueued(usize),
    /// The entries in memory have more bytes than the budget.
    OverBudget {
        /// Those of all groups.
        bytes: u64,
        /// [`HostLimits::entry_bytes_max`](crate::HostLimits::entry_bytes_max).
        bytes_max: u64,
    },
    /// Why the transport has no connection to a peer, such as a certificate that one of the two refuses.
    ConnectionFailed(NodeId, String),
    /// A member of this group cannot catch up, because it refuses a snapshot.
    SnapshotRefused(GroupId, RefusedSnapshot),
    /// The disk of the log is low on space, so commands are refused.
    LowOnSpace {
        /// What is free.
        free_bytes: u64,
        /// The [reserve](crate::GroupHostBuilder::reserve_bytes).
        reserve_bytes: u64,
    },
    /// The host is [draining](crate::GroupHost::drain), and still leads so many groups.
    Draining(usize),
    /// So many members have lost their data, and wait for `replace_member`. With the group and the incarnation of the first.
    NotAdmitted(usize, GroupId, Incarnation),
    /// Another host has a shard that may be of an earlier cluster, or that was given up and created again. This host
    /// neither joins it nor deletes anything for it.
    UnrelatedShard {
        /// The group of that shard.
        shard: GroupId,
        /// The other host.
        host: NodeId,
        /// The shard of this host that has the same id, or some of the same keys. `None` if there is none, and the other
        /// shard names this host but has no leader.
        own: Option<GroupId>,
    },
    /// The member of this group has a problem that is none of the above.
    GroupProblem(GroupId, Problem),
    /// The keys of a shard were [restored](crate::shards::Shards::restore) in another shard. Its member on this host has
    /// stopped for good, and keeps its data.
    ReplacedShard {
        /// The group of the member.
        shard: GroupId,
        /// The shard that had its first key when this host learned of that.
        by: GroupId,
    },
}

impl Finding {
    /// How many groups an explanation names for one kind of finding.
    pub const GROUPS_MAX: usize = 10;
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(reason) => write!(f, "the host has stopped: {reason}"),
            Self::PeerUnconnected(peer, None) => write!(f, "no connection to host {peer}"),
            Self::PeerUnconnected(peer, Some(reason)) => {
                write!(f, "host {peer} refuses this host: {reason}")
            }
            Self::PeerWithoutAddress(peer) => write!(
                f,
                "no connection to host {peer}, which has no address: list it in the peers"
            ),
            Self::UnknownGroups(count) => write!(
                f,
                "leaders send to {count} of their groups that this host does not have: join them"
            ),
            Self::GroupRefused(group, peer, reason) => {
                write!(f, "host {peer} refuses group {group}: {reason}")
            }
            Self::SlowLogWrite(time) => {
                write!(f, "a write to the shared log has taken {} ms so far", time.as_millis())
            }
            Self::StateMachineHeld(group, time) => {
                let millis = time.as_millis();
                write!(
                    f,
                    "a call of the state machine of group {group} has taken {millis} ms so far"
                )
            }
            Self::NotRecovered(count) => write!(f, "{count} groups are in the log: recover them"),
            Self::Recovering(count) => write!(f, "{count} groups are still being recovered"),
            Self::Overloaded(count) => {
                write!(f, "{count} groups wait for the runtime: too many are awake for its cores")
            }
            Self::GroupStopped(group, reason) => write!(f, "group {group} does not run: {reason}"),
            Self::WithoutLeader(count, groups) => write_leaderless(f, *count, groups),
            Self::ElectionsQueued(count) => {
                write!(f, "{count} groups wait for their turn to campaign")
            }
            Self::SnapshotsQueued(count) => write!(f, "{count} snapshots wait for their turn"),
            Self::ConnectionFailed(peer, error) => {
                write!(f, "the connection to host {peer} fails: {error}")
            }
            Self::SnapshotRefused(group, refused) => write!(f, "in group {group} {refused}"),
            Self::GroupProblem(group, problem) => write!(f, "in group {group}, {problem}"),
            Self::LowOnSpace { free_bytes, reserve_bytes } => write!(
                f,
                "the disk has {} free and its reserve is {}, so commands are refused: add space, compact logs, or move groups to other hosts",
                ReadableBytes(*free_bytes),
                ReadableBytes(*reserve_bytes)
            ),
            Self::Draining(0) => {
                f.write_str("the host is drained: it accepts no leadership until it is resumed")
            }
            Self::Draining(count) => {
                write!(f, "the host is draining, and still leads {count} of its groups")
            }
            Self::NotAdmitted(count, group, incarnation) => write!(
                f,
                "{count} groups expect a member whose data this host has lost: replace each, such as that of group {group} with incarnation {incarnation}"
            ),
            Self::UnrelatedShard { shard, host, own } => write_unrelated(f, *shard, *host, *own),
            Self::ReplacedShard { shard, by } => write_replaced(f, *shard, *by),
            Self::OverBudget { bytes, bytes_max } => write!(
                f,
                "entries take {} of memory, more than {}: the largest groups refuse proposals",
                ReadableBytes(*bytes),
                ReadableBytes(*bytes_max)
            ),
        }
    }
}

impl fmt::Display for HostExplanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "host {}: {}", self.node, self.status)?;
        self.findings.iter().try_for_each(|finding| write!(f, "\n  {finding}"))
    }
}

fn write_replaced(f: &mut fmt::Formatter<'_>, shard: GroupId, by: GroupId) -> fmt::Result {
    write!(
        f,
        "shard {shard} was replaced by shard {by}, and may have writes which that lacks: save its data with `salvage_replaced`, and destroy it"
    )
}

fn write_unrelated(
    f: &mut fmt::Formatter<'_>,
    shard: GroupId,
    host: NodeId,
    own: Option<GroupId>,
) -> fmt::Result {
    write!(f, "shard {shard} of host {host} ")?;
    match own {
        Some(own) => write!(
            f,
            "has the id or keys of shard {own} here, and nothing proves that one has replaced the other: both are kept; \
             stop a host of an earlier cluster, or destroy the member that is outdated"
        ),
        None => f.write_str(
            "names an earlier member on this host and has no leader, so it is not joined: restore its quorum, or stop \
             that host if it is of an earlier cluster",
        ),
    }
}

fn write_leaderless(f: &mut fmt::Formatter<'_>, count: usize, groups: &[GroupId]) -> fmt::Result {
    if let (1, [group]) = (count, groups) {
        return write!(f, "group {group} knows no leader");
    }
    let groups: Vec<_> = groups.iter().map(GroupId::to_string).collect();
    write!(f, "{count} groups know no leader, such as {}", groups.join(", "))
}
