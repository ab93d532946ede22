//! The members of the cluster: their addresses, reports about them, and changes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{PoisonError, RwLock};

use raft_core::{
    MemberInfo, Membership, MembershipChange, MembershipError, MembershipRefusal, NodeId, Priority,
    PromoteWhen,
};
use raft_server_node::{MembershipInForce, NodeHandle, NodeStatus};
use raft_server_protocol::settings::BrokenRule;
use raft_server_protocol::wire::{
    LeaderHint, MemberChange, MemberReport, MemberRole, MembershipMember, MembershipReport, Refusal,
};
use tokio::sync::watch;

use crate::config::MemberAddresses;

/// The addresses of the members: those of the membership in force and, where it has none, those of
/// the configuration.
#[derive(Debug)]
pub struct Members {
    in_force: watch::Receiver<MembershipInForce>,
    listed: RwLock<BTreeMap<NodeId, MemberAddresses>>,
}

/// An address that is not of one port only.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum SharedAddress {
    #[error("{0} is named for peers and for clients: each needs a port of its own")]
    PeersAndClients(String),
    #[error(
        "node {by} has the address {address} already: name another one, remove node {by} first if it is \
         gone, or correct its address in the configuration of the leader if it has moved"
    )]
    Taken { address: String, by: NodeId },
}

impl Members {
    /// `listed` are the addresses in the configuration.
    pub fn new(node: &NodeHandle, listed: BTreeMap<NodeId, MemberAddresses>) -> Self {
        Self { in_force: node.membership(), listed: RwLock::new(listed) }
    }

    /// Replaces the addresses of the configuration.
    pub fn set_listed(&self, listed: BTreeMap<NodeId, MemberAddresses>) {
        *self.listed.write().unwrap_or_else(PoisonError::into_inner) = listed;
    }

    /// The client addresses of the members. Of a node that waits to be added: those of the
    /// configuration.
    pub(crate) fn client_addresses(&self) -> Vec<(NodeId, String)> {
        let in_force = self.in_force.borrow();
        let members = in_force.membership.members();
        if members.is_empty() {
            let listed = self.listed.read().unwrap_or_else(PoisonError::into_inner);
            let listed = listed.iter().filter(|(_, found)| !found.client.is_empty());
            return listed.map(|(node, found)| (*node, found.client.clone())).collect();
        }
        let full = members.into_iter().filter(|node| !in_force.membership.is_witness(*node));
        let known = full.map(|node| (node, self.client_of(&in_force, node)));
        known.filter_map(|(node, address)| Some((node, address?))).collect()
    }

    /// Names a node as the leader.
    pub(super) fn hint(&self, node: NodeId) -> LeaderHint {
        LeaderHint { node, address: self.client_address(node).filter(|_| !self.is_witness(node)) }
    }

    pub(super) fn is_witness(&self, node: NodeId) -> bool {
        self.in_force.borrow().membership.is_witness(node)
    }

    /// The client address of a node, if it is known.
    pub(super) fn client_address(&self, node: NodeId) -> Option<String> {
        self.client_of(&self.in_force.borrow(), node)
    }

    /// The members as earlier releases report them. Clients connect to each client address, so a witness has none.
    pub(super) fn reports(&self, status: &NodeStatus) -> Vec<MemberReport> {
        let report = |member: MembershipMember| MemberReport {
            node: member.node,
            voter: member.role != MemberRole::Learner,
            leader: member.leader,
            peer_address: member.plain_peer_address().map(str::to_owned),
            client_address: member.client_address.clone().filter(|_| !member.is_witness()),
        };
        self.report(status).members.into_iter().map(report).collect()
    }

    /// The membership.
    pub fn report(&self, status: &NodeStatus) -> MembershipReport {
        let raft = &status.raft;
        let membership = &raft.membership;
        let is_leading = raft.leader == Some(raft.node);
        let member = |node| {
            let matched = raft.progress.get(&node).map(|progress| progress.match_index);
            let own = (node == raft.node).then_some(raft.persisted_index);
            let mut peer_address =
                self.address(membership, node, |info| &info.peer_address, |a| &a.peer);
            if membership.is_witness(node) {
                *peer_address.get_or_insert_default() += MembershipMember::WITNESS_SUFFIX;
            }
            MembershipMember {
                node,
                role: role(membership, node),
                leader: raft.leader == Some(node),
                incarnation: membership.incarnation(node),
                peer_address,
                client_address: self.client_in(membership, node),
                match_index: matched.or(own).filter(|_| is_leading),
                priority: membership.priority(node).0,
            }
        };
        MembershipReport {
            version: raft.membership_version,
            is_final: raft.membership_version <= raft.commit_index && !membership.is_joint(),
            last_index: raft.last_log.index,
            members: membership.members().into_iter().map(member).collect(),
        }
    }

    /// Checks that no two addresses of the members would be the same after a change: messages for one node
    /// would reach the other. Members that have exchanged their addresses are updated one after the other: what the
    /// configuration contradicts is not taken.
    pub(super) fn check_addresses(&self, change: &MemberChange) -> Result<(), SharedAddress> {
        let (MemberChange::Add { node, peer_address, client_address, .. }
        | MemberChange::Update { node, peer_address, client_address }) = change
        else {
            return Ok(());
        };
        if is_same(peer_address, client_address) {
            return Err(SharedAddress::PeersAndClients(peer_address.clone()));
        }
        let in_force = self.in_force.borrow();
        for other in in_force.membership.members().into_iter().filter(|other| other != node) {
            let peer = self.address(
                &in_force.membership,
                other,
                |info| &info.peer_address,
                |listed| &listed.peer,
            );
            let of_other = [peer, self.client_of(&in_force, other)];
            let listed = self.listed.read().unwrap_or_else(PoisonError::into_inner);
            let listed =
                listed.get(&other).filter(|_| matches!(change, MemberChange::Update { .. }));
            for address in [peer_address, client_address] {
                if is_taken(address, &of_other, listed) {
                    return Err(SharedAddress::Taken { address: address.clone(), by: other });
                }
            }
        }
        Ok(())
    }

    fn client_of(&self, in_force: &MembershipInForce, node: NodeId) -> Option<String> {
        self.client_in(&in_force.membership, node)
    }

    fn client_in(&self, membership: &Membership, node: NodeId) -> Option<String> {
        self.address(membership, node, MemberInfo::admin_address, |listed| &listed.client)
    }

    fn address(
        &self,
        membership: &Membership,
        node: NodeId,
        of_member: impl FnOnce(&MemberInfo) -> &str,
        of_listed: impl FnOnce(&MemberAddresses) -> &String,
    ) -> Option<String> {
        let known = membership.nodes.get(&node).map(of_member).filter(|text| !text.is_empty());
        known.map(str::to_owned).or_else(|| {
            let listed = self.listed.read().unwrap_or_else(PoisonError::into_inner);
            listed.get(&node).map(|listed| of_listed(listed).clone()).filter(|it| !it.is_empty())
        })
    }
}

/// Whether an address is one of a member: its address for peers or for clients.
fn is_taken(
    address: &str,
    of_member: &[Option<String>; 2],
    listed: Option<&MemberAddresses>,
) -> bool {
    let listed = listed.map_or([None; 2], |listed| [Some(&listed.peer), Some(&listed.client)]);
    of_member.iter().zip(listed).any(|(known, listed)| {
        let is_current = |known: &String| listed.is_none_or(|listed| is_same(listed, known));
        known.as_ref().is_some_and(|known| is_same(known, address) && is_current(known))
    })
}

/// Whether two texts are one address: names have no case, and IPv6 has several forms.
fn is_same(one: &str, other: &str) -> bool {
    match (one.parse::<SocketAddr>(), other.parse::<SocketAddr>()) {
        (Ok(one), Ok(other)) => one == other,
        (Ok(_) | Err(_), _) => !one.is_empty() && one.eq_ignore_ascii_case(other),
    }
}

fn role(membership: &Membership, node: NodeId) -> MemberRole {
    if membership.voters.contains(&node) {
        MemberRole::Voter
    } else if membership.outgoing.contains(&node) {
        MemberRole::Outgoing
    } else {
        MemberRole::Learner
    }
}

/// The change as the core takes it.
pub(super) fn change_of(change: MemberChange) -> MembershipChange {
    match change {
        MemberChange::Add { node, peer_address, client_address, incarnation } => {
            let info =
                MemberInfo { incarnation, peer_address, client_address, ..MemberInfo::default() };
            MembershipChange::AddLearner { node, info }
        }
        MemberChange::Promote { node } => {
            MembershipChange::Promote { node, when: PromoteWhen::Now }
        }
        MemberChange::Demote { node } => MembershipChange::Demote { node },
        MemberChange::Remove { node } => MembershipChange::Remove { node },
        MemberChange::Replace { node, incarnation } => {
            MembershipChange::Replace { node, incarnation }
        }
        MemberChange::Update { node, peer_address, client_address } => {
            MembershipChange::UpdateAddresses { node, peer_address, client_address }
        }
        MemberChange::SetPriority { node, priority } => {
            MembershipChange::SetPriority { node, priority: Priority(priority) }
        }
    }
}

/// The refusal of a change. One that another change in progress or a lagging learner causes ends by
/// itself.
pub(super) fn refusal_of(refusal: MembershipRefusal) -> Refusal {
    let reason = if let MembershipRefusal::Invalid(MembershipError::InvalidSettings(rule)) = refusal
    {
        BrokenRule::from(rule).to_string()
    } else if let MembershipRefusal::NotAMember(node) = refusal {
        // The core advises to add the node, which is wrong where a member is to be removed.
        format!("node {node} is not a member: compare the id with those of the members")
    } else {
        refusal.to_string()
    };
    if let MembershipRefusal::ChangeInProgress { .. } = refusal {
        Refusal::ChangeInProgress { reason }
    } else if let MembershipRefusal::Lagging { match_index, last_index, .. } = refusal {
        Refusal::Lagging { reason, match_index, last_index }
    } else {
        Refusal::MembershipNotChanged { reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_that_a_member_has_left_is_free() {
        let known = ["10.0.0.1:1", "10.0.0.1:2"].map(|address| Some(address.to_owned()));
        let listed =
            |host: &str| MemberAddresses { peer: format!("{host}:1"), client: format!("{host}:2") };
        let (same, moved) = (listed("10.0.0.1"), listed("10.0.0.2"));
        for address in ["10.0.0.1:1", "10.0.0.1:2"] {
            assert!(is_taken(address, &known, None));
            assert!(is_taken(address, &known, Some(&same)));
            assert!(!is_taken(address, &known, Some(&moved)));
        }
        assert!(!is_taken("10.0.0.3:1", &known, Some(&same)));
    }
}
