//! The hosts that get in: the members of the groups, and those that the embedder lists.

use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_core::ports::PeerAddress;

/// The peer set of the transport. Incarnations belong to groups, whose cores check them.
#[derive(Debug, Default)]
pub(super) struct Peers {
    listed: BTreeMap<NodeId, String>,
    /// For each member, how many groups have which address of it.
    members: BTreeMap<NodeId, BTreeMap<String, usize>>,
}

impl Peers {
    pub(super) fn list(&mut self, peers: Vec<PeerAddress>) {
        self.listed = peers.into_iter().map(|peer| (peer.node, peer.address)).collect();
    }

    pub(super) fn listed(&self) -> Vec<NodeId> {
        self.listed.keys().copied().collect()
    }

    /// A group has other peers. Returns whether the set may have changed.
    pub(super) fn replace(&mut self, before: &[PeerAddress], after: &[PeerAddress]) -> bool {
        let mut may_differ = false;
        for peer in after {
            let addresses = self.members.entry(peer.node).or_default();
            let count = addresses.entry(peer.address.clone()).or_default();
            *count += 1;
            may_differ |= *count == 1 || addresses.len() > 1;
        }
        for peer in before {
            let Some(addresses) = self.members.get_mut(&peer.node) else { continue };
            addresses.entry(peer.address.clone()).and_modify(|count| *count -= 1);
            addresses.retain(|_, count| *count > 0);
            may_differ |= addresses.len() != 1 || !addresses.contains_key(&peer.address);
            if addresses.is_empty() {
                self.members.remove(&peer.node);
            }
        }
        may_differ
    }

    /// The address of a host is the listed one, or else the one that most groups have.
    pub(super) fn addresses(&self, own: NodeId) -> Vec<PeerAddress> {
        let mut all = BTreeMap::new();
        for (&node, addresses) in &self.members {
            let most =
                addresses.iter().max_by_key(|&(address, count)| (!address.is_empty(), count));
            all.extend(most.map(|(address, _)| (node, address)));
        }
        all.extend(self.listed.iter().map(|(&node, address)| (node, address)));
        all.remove(&own);
        all.into_iter().map(|(node, address)| PeerAddress::new(node, address)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_a_peer_while_a_group_has_it_under_the_address_of_most_groups() {
        let at = |address| [PeerAddress::new(NodeId(2), address)];
        let mut peers = Peers::default();
        let changes = ["", "old", "old", "new"].map(|address| peers.replace(&[], &at(address)));
        assert_eq!(changes, [true; 4]);
        assert_eq!(peers.addresses(NodeId(1)), at("old"));
        peers.replace(&at("old"), &at("new"));
        assert_eq!(peers.addresses(NodeId(1)), at("new"));
        for address in ["", "old", "new"] {
            peers.replace(&at(address), &[]);
        }
        assert!(!peers.replace(&at("new"), &at("new")));
        assert!(peers.replace(&at("new"), &[]));
        assert_eq!(peers.addresses(NodeId(1)), []);
        peers.list([at("listed"), [PeerAddress::new(NodeId(1), "own")]].concat());
        assert_eq!(peers.addresses(NodeId(1)), at("listed"));
    }
}
