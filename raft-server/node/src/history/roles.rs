//! What the members tell each other about the roles of their clients.

use std::fmt;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

/// The roles that a member's configuration gives to clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StatedRoles {
    /// It has none.
    None,
    /// A digest of the rights that they grant.
    Digest(u64),
}

/// Whether a node without roles may serve clients. Its program stores this across restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RolesStanding {
    /// It may, whatever its peers have: it is a founder, or has joined members without roles.
    #[default]
    Settled,
    /// It has joined, and may until a peer states roles. Some member has not said yet that it has none.
    Joining,
    /// It may not: it has joined, and a peer has stated roles. This ends when every member states that it has none.
    Lacking,
}

/// How the roles of a node compare with those of the other members. Displayed as the problem, if there is one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RolesStatus {
    /// Whether it may serve clients.
    pub standing: RolesStanding,
    /// The members that have stated other roles. Release 0.1.4 states nothing.
    pub differing: Vec<NodeId>,
}

impl RolesStatus {
    /// Whether the node must serve no clients.
    #[must_use]
    pub fn is_lacking(&self) -> bool {
        self.standing == RolesStanding::Lacking
    }

    /// Whether an operator has something to do.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        self.is_lacking() || !self.differing.is_empty()
    }
}

impl fmt::Display for RolesStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_lacking() {
            return f.write_str(
                "this node serves no clients, because it has joined without roles and its peers have roles: give it \
                 their roles, and restart it",
            );
        }
        if self.differing.is_empty() {
            return f.write_str("no member is known to have other roles");
        }
        let nodes = Vec::from_iter(self.differing.iter().map(|node| format!("node {node}")));
        write!(
            f,
            "the roles differ from those of {}: give all members the same roles",
            nodes.join(", ")
        )
    }
}
