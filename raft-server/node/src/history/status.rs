//! What a node tells its program about its history and its place in it.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::{Incarnation, LogIndex, NodeId};
use serde::Serialize;

use super::record::{Agreement, HistoryId};
use super::repair::{RepairObstacle, RepairState};
use super::roles::RolesStatus;

/// The history of a node, and its place in it ([`NodeHandle::history`](crate::NodeHandle::history)).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct HistoryStatus {
    /// Its identity, once this node knows that it is committed. A cluster has none while a member runs release 0.1.2.
    pub id: Option<HistoryId>,
    /// The identities of the histories that recoveries have replaced by this one, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<HistoryId>,
    /// Whether no peer can make this node [yield](crate::Yielded).
    pub is_established: bool,
    /// The peers with which this node exchanges nothing, although they were recently in contact. Alert on it.
    pub others: BTreeMap<NodeId, Conflict>,
    /// The proof that this node was removed. It ends when the node is added again.
    pub removal: Option<Removal>,
    /// Whether this node was bootstrapped, and a peer knows an earlier incarnation of it. It does not campaign, and waits
    /// until it is admitted.
    pub has_lost_data: bool,
    /// Set if this founder has taken the first state of its leader in place of its own, since its start.
    pub replaced_state: Option<ReplacedState>,
    /// What every member supports, by name. All are committed.
    pub agreements: BTreeMap<String, Agreement>,
    /// How far this node is with [its own repair](crate::NodeBuilder::self_repair), while it needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<RepairState>,
    /// At a leader with self-repair: the members whose repairs do not go on. Alert on it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub blocked_repairs: BTreeMap<NodeId, RepairObstacle>,
    /// How the [roles that it states](crate::NodeBuilder::state_roles) compare with those of the other members.
    #[serde(skip)]
    pub roles: RolesStatus,
}

/// Why two nodes exchange neither entries nor votes. Displayed with what to do.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Conflict {
    /// The peer belongs to another history, whose identity this is if it has one.
    OtherHistory(Option<HistoryId>),
    /// The two began with different kinds of state, or with different restores or recoveries.
    OtherOrigin,
    /// The peer runs release 0.1.2 or an earlier one, and this history has an identity.
    EarlierRelease,
    /// The peer does not support the version of this name that the members have agreed on.
    Unsupported(String),
    /// The peer has found one of these reasons.
    RefusedByPeer,
    /// The peer runs as a witness and was added as a full member, or the reverse. Only the leader finds this.
    OtherKind,
    /// Both are founders that have had no leader, and their lists of founders differ.
    OtherFounders,
}

/// Proves that a node was removed: a committed membership of its history lacks it, and is later than each one that names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Removal {
    /// The version of that membership.
    pub version: LogIndex,
    /// The incarnation that was removed.
    pub incarnation: Incarnation,
}

/// A founder has taken the first state of its leader, because its own had other bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct ReplacedState {
    /// That leader.
    pub leader: NodeId,
    /// Where its own state is [kept](raft_core::ports::SnapshotStore::set_aside); `None` if its store keeps no copy.
    pub kept_at: Option<String>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REMEDY: &str = "decide which side is to go on, stop the nodes of the other one and keep their data, then \
                              start them with empty directories and add them";
        match self {
            Self::OtherHistory(Some(id)) => write!(f, "it belongs to another history, {id}: {REMEDY}"),
            Self::OtherHistory(None) => write!(f, "it belongs to another history: {REMEDY}"),
            Self::OtherOrigin => {
                write!(f, "it began with another bootstrap, restore or recovery: {REMEDY}")
            }
            Self::EarlierRelease => f.write_str(
                "it runs release 0.1.2 or an earlier one, which cannot read the log of this cluster: upgrade it",
            ),
            Self::Unsupported(name) => {
                write!(f, "it lacks the version of {name:?} that all members have agreed on: upgrade it")
            }
            Self::OtherKind => f.write_str(
                "it runs as a witness and was added as a full member, or the reverse: remove it, and add it as what it is",
            ),
            Self::OtherFounders => f.write_str(
                "it was bootstrapped with other founders: start the node whose list is wrong with the right one, and with an \
                 empty directory",
            ),
            Self::RefusedByPeer => f.write_str(
                "it refuses this node, as one of another history or kind, or as one that needs an upgrade: its log says which",
            ),
        }
    }
}

impl fmt::Display for ReplacedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = self.leader;
        write!(
            f,
            "the first state of this founder differed from that of node {leader}, and was replaced by it"
        )?;
        self.kept_at.iter().try_for_each(|place| write!(f, "; its own is kept at {place}"))
    }
}
