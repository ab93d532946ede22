//! Compares the roles that the members state in their introductions.
//!
//! A leader introduces itself before it sends entries. So a node that joins knows the leader's roles before it has any data.

use raft_core::{NodeId, Timestamp};

use super::gate::{Gate, Knowledge};
use super::own::Own;
use super::standing::Standing;
use crate::history::{RolesStanding, RolesStatus, StatedRoles};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::life";

/// The roles of this node, and what follows from those of the others.
#[derive(Debug)]
pub(super) struct RoleComparison {
    stated: StatedRoles,
    pub(super) status: RolesStatus,
    /// When members are asked again.
    pub(super) asks_at: Timestamp,
}

impl RoleComparison {
    pub(super) fn new((stated, standing): (StatedRoles, RolesStanding)) -> Self {
        Self {
            stated,
            status: RolesStatus { standing, differing: Vec::new() },
            asks_at: Timestamp(0),
        }
    }

    /// Draws the conclusions from the introductions.
    pub(super) fn weigh(&mut self, own: &Own, gate: &Gate, has_lost_data: bool) {
        let (node, members) = (own.description.node, &own.in_force.1);
        let mut others = members.members();
        if !members.contains(node) {
            // Its log does not name the present members yet.
            others.extend(gate.iter().map(|peer| peer.node));
        }
        others.remove(&node);
        let stated = Vec::from_iter(others.into_iter().map(|peer| (peer, stated_by(gate, peer))));
        let place = match (has_lost_data, own.description.is_pinned) {
            (_, true) => Place::Admitted,
            (true, false) => Place::Successor,
            (false, false) => Place::Other,
        };
        let status = compare(self.stated, self.status.standing, place, &stated);
        if status.is_problem() && status != self.status {
            tracing::warn!(target: TARGET, "{status}");
        }
        self.status = status;
    }

    /// The members that have not introduced themselves, or have stated other roles. Followers exchange no messages, so nothing
    /// else would show that such a member has restarted.
    pub(super) fn members_to_ask(&self, own: &Own, gate: &Gate) -> Vec<NodeId> {
        let is_unheard =
            |node| gate.get(node).is_none_or(|it| matches!(it.knowledge, Knowledge::None));
        let members = own.in_force.1.members().into_iter();
        members.filter(|node| is_unheard(*node) || self.status.differing.contains(node)).collect()
    }
}

/// What the cluster makes of this incarnation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Admitted,
    /// It was bootstrapped after the loss of a disk, so it joins although it has begun as a founder.
    Successor,
    Other,
}

fn stated_by(gate: &Gate, peer: NodeId) -> Option<StatedRoles> {
    let (introduction, standing) = gate.get(peer)?.introduced()?;
    introduction.roles.filter(|_| !matches!(standing, Standing::Refused(_)))
}

fn compare(
    own: StatedRoles,
    before: RolesStanding,
    place: Place,
    others: &[(NodeId, Option<StatedRoles>)],
) -> RolesStatus {
    let differing = others.iter().filter(|(_, stated)| stated.is_some_and(|it| it != own));
    let differing = Vec::from_iter(differing.map(|&(node, _)| node));
    let all_agree = others.iter().all(|(_, stated)| *stated == Some(own));
    let standing = match before {
        _ if own != StatedRoles::None => RolesStanding::Settled,
        RolesStanding::Settled if place != Place::Successor => RolesStanding::Settled,
        _ if !differing.is_empty() => RolesStanding::Lacking,
        _ if all_agree && place == Place::Admitted => RolesStanding::Settled,
        RolesStanding::Settled | RolesStanding::Joining => RolesStanding::Joining,
        RolesStanding::Lacking => RolesStanding::Lacking,
    };
    RolesStatus { standing, differing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_joins_without_roles_stops_serving() {
        use Place::{Admitted, Other, Successor};
        use RolesStanding::{Joining, Lacking, Settled};
        let (none, some, silent) = (Some(StatedRoles::None), Some(StatedRoles::Digest(1)), None);
        for (before, place, peers, expected) in [
            (Settled, Admitted, [some, some], Settled),
            (Settled, Other, [some, some], Settled),
            (Settled, Successor, [some, silent], Lacking),
            (Settled, Successor, [silent, silent], Joining),
            (Joining, Other, [none, some], Lacking),
            (Joining, Other, [none, none], Joining),
            (Joining, Admitted, [none, silent], Joining),
            (Joining, Admitted, [none, none], Settled),
            (Lacking, Admitted, [none, silent], Lacking),
            (Lacking, Admitted, [none, none], Settled),
        ] {
            let others = [(NodeId(2), peers[0]), (NodeId(3), peers[1])];
            let status = compare(StatedRoles::None, before, place, &others);
            assert_eq!(status.standing, expected, "{before:?} {peers:?}");
        }
        let others = [(NodeId(2), some), (NodeId(3), none), (NodeId(4), silent)];
        let status = compare(StatedRoles::Digest(2), Lacking, Other, &others);
        assert_eq!((status.standing, status.differing), (Settled, vec![NodeId(2), NodeId(3)]));
    }
}
