//! The membership in the client protocol.

use raft_core::{Incarnation, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// A change of the membership. The members are those of
/// [`raft_core::MembershipChange`], which describes each change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a node that receives the log and does not vote.
    Add {
        /// The node, which is not a member.
        node: NodeId,
        /// Where the other nodes reach it.
        peer_address: String,
        /// Where clients reach it.
        client_address: String,
        /// Its incarnation. `None` admits the first one that the leader receives a message from.
        incarnation: Option<Incarnation>,
    },
    /// Makes a learner a voter. Refused while it lags.
    Promote {
        /// The learner.
        node: NodeId,
    },
    /// Makes a voter a learner.
    Demote {
        /// The voter.
        node: NodeId,
    },
    /// Removes a member.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// Admits the new incarnation of a member that has lost its data, as a learner.
    Replace {
        /// The member.
        node: NodeId,
        /// The new incarnation.
        incarnation: Incarnation,
    },
    /// Sets the addresses of a member.
    Update {
        /// The member.
        node: NodeId,
        /// Where the other nodes reach it.
        peer_address: String,
        /// Where clients reach it.
        client_address: String,
    },
    /// Sets the priority of a member ([`raft_core::Priority`]).
    SetPriority {
        /// The member.
        node: NodeId,
        /// Its priority.
        priority: u8,
    },
}

/// The membership, as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MembershipReport {
    /// The version of the configuration in force.
    pub version: LogIndex,
    /// Whether that configuration is known to be committed, and not joint: then another change may
    /// begin.
    pub is_final: bool,
    /// The last entry of the responding node.
    pub last_index: LogIndex,
    /// The members, ascending.
    pub members: Vec<MembershipMember>,
}

/// One member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MembershipMember {
    /// The member.
    pub node: NodeId,
    /// Its part.
    pub role: MemberRole,
    /// Whether it is the leader.
    pub leader: bool,
    /// The incarnation that is admitted, once it is pinned.
    pub incarnation: Option<Incarnation>,
    /// Its address for other nodes, if known.
    pub peer_address: Option<String>,
    /// Its address for clients, if known.
    pub client_address: Option<String>,
    /// The last entry that it has acknowledged, if the responding node leads.
    pub match_index: Option<LogIndex>,
    /// Which of the voters is to lead: the one with the highest priority that is up to date. One
    /// with priority 0 campaigns only if no other one can win.
    pub priority: u8,
}

/// The part of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberRole {
    /// It votes.
    Voter,
    /// It votes until the change in progress ends.
    Outgoing,
    /// It receives the log and does not vote.
    Learner,
}

impl MembershipMember {
    /// Follows the peer address of a witness. Clients of every release can decode that, and none dials it.
    pub const WITNESS_SUFFIX: &str = " (witness)";

    /// Whether it is a witness, whose client address serves only requests about that node.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.peer_address.as_ref().is_some_and(|it| it.ends_with(Self::WITNESS_SUFFIX))
    }

    /// Its address for other nodes, without the suffix of a witness.
    #[must_use]
    pub fn plain_peer_address(&self) -> Option<&str> {
        Some(self.peer_address.as_ref()?.trim_end_matches(Self::WITNESS_SUFFIX))
    }
}

impl MemberRole {
    /// The name as programs and tables show it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Outgoing => "outgoing voter",
            Self::Learner => "learner",
        }
    }
}
