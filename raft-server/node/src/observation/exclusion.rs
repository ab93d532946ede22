//! Why a node takes no part in its cluster.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::ports::PeerRefusal;
use raft_core::{Identity, Incarnation, NodeId, Participation};

use super::peer_refusals::RefusedBy;
use crate::history::HistoryStatus;

/// Why a node takes no part in its cluster. Displayed with the call that ends it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Exclusion {
    /// The node is a member that has lost its data: the cluster has admitted another incarnation.
    DataLost {
        /// The node.
        node: NodeId,
        /// The incarnation that is to be admitted.
        incarnation: Incarnation,
    },
    /// The node is not a member.
    NotAMember {
        /// The node.
        node: NodeId,
    },
}

impl Exclusion {
    /// What the configuration in force and the peers make of a node. A node that knows a leader is refused
    /// only if that leader refuses it: what other followers think may be older than its admission. No refusal
    /// shows a removal: that needs proof.
    pub(crate) fn of(
        identity: Identity,
        participation: Participation,
        leader: Option<NodeId>,
        refused_by: &BTreeMap<NodeId, RefusedBy>,
        history: &HistoryStatus,
    ) -> Option<Self> {
        let Identity { node, incarnation, .. } = identity;
        let refuses = |wanted| {
            let counts = |peer: &NodeId| leader.is_none_or(|leader| leader == *peer);
            refused_by.iter().any(|(peer, refused)| refused.refusal == wanted && counts(peer))
        };
        // A node without data knows no membership, or only that of its bootstrap: its peers know more.
        let is_lost = matches!(participation, Participation::NotAdmitted { .. });
        // The refusal of another history says nothing about the data of this one.
        let is_refused = history.others.is_empty() && refuses(PeerRefusal::WrongIncarnation);
        if is_lost || history.has_lost_data || is_refused {
            return Some(Self::DataLost { node, incarnation });
        }
        let is_member = match participation {
            Participation::Removed | Participation::NotAMember => false,
            Participation::Voter | Participation::Learner | Participation::NotAdmitted { .. } => {
                history.removal.is_none()
            }
        };
        (!is_member).then_some(Self::NotAMember { node })
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DataLost { node, incarnation } => write!(
                f,
                "this member has lost its data, and the cluster waits for the earlier data directory: at another \
                 member call `replace_member` with node {node} and incarnation {incarnation}; if a majority has lost \
                 its data, recover the cluster at a member that has kept it"
            ),
            Self::NotAMember { node } => write!(
                f,
                "this node is not a member: it was removed, or is not added yet; stop it and keep its data, or at a \
                 member call `add_member` with node {node} and its address"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, GroupId};

    use super::*;

    #[test]
    fn a_member_without_its_data_is_to_be_replaced_and_not_added() {
        let (node, incarnation) = (NodeId(3), Incarnation(9));
        let (cluster, group) = (ClusterId(1), GroupId(0));
        let identity = Identity { cluster, group, node, incarnation };
        let none = HistoryStatus::default();
        let found = |participation, refusal: Option<PeerRefusal>| {
            let refused = |refusal| (NodeId(1), RefusedBy { refusal, reason: String::new() });
            let refused_by = refusal.map(refused).into_iter().collect();
            let [known, other] = [None, Some(NodeId(2))]
                .map(|leader| Exclusion::of(identity, participation, leader, &refused_by, &none));
            let of_leader =
                Exclusion::of(identity, participation, Some(NodeId(1)), &refused_by, &none);
            assert_eq!(known, of_leader);
            if matches!(participation, Participation::Voter | Participation::Learner) {
                assert_eq!(other, None, "the leader has admitted it");
            }
            known
        };
        let data_lost = Exclusion::DataLost { node, incarnation };
        let lost = Some(data_lost);
        let unknown = Some(Exclusion::NotAMember { node });
        let admitted = Incarnation(1);
        assert_eq!(found(Participation::NotAdmitted { admitted }, None), lost);
        for participation in [Participation::NotAMember, Participation::Voter] {
            assert_eq!(found(participation, Some(PeerRefusal::WrongIncarnation)), lost);
        }
        assert_eq!(
            found(Participation::Voter, Some(PeerRefusal::NotAPeer)),
            None,
            "a peer may lag"
        );
        assert_eq!(found(Participation::Removed, None), unknown);
        assert_eq!(found(Participation::NotAMember, None), unknown);
        assert_eq!(found(Participation::Voter, None), None);
        assert_eq!(found(Participation::Learner, Some(PeerRefusal::Version)), None);
        let text = data_lost.to_string();
        assert!(text.contains("`replace_member` with node 3 and incarnation 9"), "{text}");
    }
}
