//! The processes on the simulated network, and which of them accept each other.
//!
//! The rules are those of the transports (`peer_rules` of [`suite::transport`](crate::suite::transport)):
//! two nodes exchange messages while neither refuses the other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::ports::{
    BootstrapFingerprint, Dialler, Inbox, MembershipVersions, PeerAddress, PeerRefusal,
};
use raft_core::{Incarnation, NodeId};

/// The processes that have joined.
#[derive(Default)]
pub(crate) struct Endpoints(BTreeMap<NodeId, Endpoint>);

/// A process, and the peers that its host has set.
pub(crate) struct Endpoint {
    /// Distinguishes the processes of a node.
    pub(crate) start: u64,
    inbox: Arc<dyn Inbox>,
    incarnation: Incarnation,
    fingerprint: Option<BootstrapFingerprint>,
    /// Each with the incarnation that is accepted, if only one is.
    peers: BTreeMap<NodeId, Option<Incarnation>>,
    versions: MembershipVersions,
    /// The refusals by peers that the host was notified of.
    refusals: BTreeMap<NodeId, PeerRefusal>,
}

/// A change that the host of node `at` learns of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Notice {
    pub(crate) at: NodeId,
    pub(crate) peer: NodeId,
    /// `None` if the connection is lost.
    pub(crate) refusal: Option<PeerRefusal>,
}

/// What two nodes learn although they do not connect.
pub(crate) struct RefusedDial {
    /// The node that dials is the first.
    ends: [(NodeId, Arc<dyn Inbox>); 2],
    /// `None` if only the node that dials refuses.
    refusal: Option<PeerRefusal>,
}

impl RefusedDial {
    /// Passes the introductions in both directions.
    pub(crate) fn introduce(&self) {
        let [dialling, dialled] = &self.ends;
        for ((from, sender), (to, receiver), dialler) in
            [(dialling, dialled, Dialler::Peer), (dialled, dialling, Dialler::ThisNode)]
        {
            sender
                .introduction(*to)
                .into_iter()
                .for_each(|it| receiver.deliver_introduction(*from, it, dialler));
        }
    }

    /// Tells the node that dials why it is refused.
    pub(crate) fn report(&self) {
        let [(at, inbox), (peer, _)] = &self.ends;
        Notice { at: *at, peer: *peer, refusal: self.refusal }.deliver(&**inbox);
    }
}

impl Notice {
    /// Tells the host of node `at`.
    pub(crate) fn deliver(self, inbox: &dyn Inbox) {
        match self.refusal {
            None => inbox.peer_unreachable(self.peer),
            Some(refusal) => inbox.refused_by_peer(self.peer, refusal, "it has another membership"),
        }
    }
}

impl Endpoint {
    /// A process whose host has not set its peers yet.
    pub(crate) fn new(start: u64, inbox: Arc<dyn Inbox>, incarnation: Incarnation) -> Self {
        Self {
            start,
            inbox,
            incarnation,
            fingerprint: None,
            peers: BTreeMap::new(),
            versions: MembershipVersions::default(),
            refusals: BTreeMap::new(),
        }
    }

    /// It refuses processes that were bootstrapped differently.
    pub(crate) fn with_fingerprint(self) -> Self {
        Self { fingerprint: self.inbox.bootstrap_fingerprint(), ..self }
    }

    /// Why this node, whose id is `own`, refuses the other one.
    fn refusal_of(&self, own: NodeId, node: NodeId, other: &Self) -> Option<PeerRefusal> {
        let theirs = other.versions.stated();
        match self.peers.get(&node) {
            None if !self.versions.accepts_outsider(theirs) => Some(PeerRefusal::NotAPeer),
            Some(Some(admitted))
                if *admitted != other.incarnation && !self.versions.may_lack(theirs) =>
            {
                Some(PeerRefusal::WrongIncarnation)
            }
            None | Some(_) => {
                let (ours, theirs) = self.fingerprint.zip(other.fingerprint)?;
                let introduction = (ours != theirs).then(|| other.inbox.introduction(own))?;
                let is_excused =
                    introduction.is_some_and(|it| self.inbox.accepts_other_bootstrap(&it));
                (!is_excused).then_some(PeerRefusal::OtherBootstrap)
            }
        }
    }
}

impl Endpoints {
    pub(crate) fn get(&self, node: NodeId) -> Option<&Endpoint> {
        self.0.get(&node)
    }

    /// The inbox of a node whose transport runs.
    pub(crate) fn inbox(&self, node: NodeId) -> Option<Arc<dyn Inbox>> {
        self.get(node).map(|endpoint| Arc::clone(&endpoint.inbox))
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// A process joins, in the place of an earlier one of the node.
    pub(crate) fn join(&mut self, node: NodeId, endpoint: Endpoint) {
        self.0.insert(node, endpoint);
    }

    pub(crate) fn leave(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Whether both processes run, and neither refuses the other.
    pub(crate) fn accept_each_other(&self, one: NodeId, other: NodeId) -> bool {
        let (Some(first), Some(second)) = (self.get(one), self.get(other)) else { return false };
        first.refusal_of(one, other, second).is_none()
            && second.refusal_of(other, one, first).is_none()
    }

    /// Whether both processes run, and at least one refuses the other.
    pub(crate) fn refuse_each_other(&self, one: NodeId, other: NodeId) -> bool {
        self.get(one).is_some() && self.get(other).is_some() && !self.accept_each_other(one, other)
    }

    /// The peers that the host of a node has set.
    pub(crate) fn peers_of(&self, node: NodeId) -> Vec<NodeId> {
        let peers = self.get(node).into_iter().flat_map(|endpoint| endpoint.peers.keys());
        peers.copied().filter(|&peer| peer != node).collect()
    }

    /// One node dials another. `None` unless both run, and one refuses the other.
    pub(crate) fn refused_dial(&self, from: NodeId, to: NodeId) -> Option<RefusedDial> {
        let (dialling, dialled) = (self.get(from)?, self.get(to)?);
        self.refuse_each_other(from, to).then(|| RefusedDial {
            ends: [(from, Arc::clone(&dialling.inbox)), (to, Arc::clone(&dialled.inbox))],
            refusal: dialled.refusal_of(to, from, dialling),
        })
    }

    /// The host of a process sets its peers. Returns what the hosts learn.
    pub(crate) fn set_peers(
        &mut self,
        node: NodeId,
        start: u64,
        peers: &[PeerAddress],
        versions: MembershipVersions,
    ) -> Vec<Notice> {
        let others: Vec<NodeId> = self.nodes().filter(|&other| other != node).collect();
        let connected: BTreeSet<NodeId> =
            others.iter().copied().filter(|&other| self.accept_each_other(node, other)).collect();
        let Some(endpoint) = self.0.get_mut(&node).filter(|endpoint| endpoint.start == start)
        else {
            return Vec::new();
        };
        endpoint.peers = peers.iter().map(|peer| (peer.node, peer.incarnation)).collect();
        endpoint.versions = versions;
        let mut notices = Vec::new();
        for other in others {
            if connected.contains(&other) && !self.accept_each_other(node, other) {
                notices.push(Notice { at: node, peer: other, refusal: None });
                notices.push(Notice { at: other, peer: node, refusal: None });
            }
            notices.extend(self.new_refusal(node, other));
            notices.extend(self.new_refusal(other, node));
        }
        notices
    }

    /// The notice for node `at` if the refusal by a peer in its set has changed.
    fn new_refusal(&mut self, at: NodeId, by: NodeId) -> Option<Notice> {
        let (refused, refusing) = (self.get(at)?, self.get(by)?);
        let refusal = refused.peers.get(&by).and_then(|_| refusing.refusal_of(by, at, refused));
        let refusals = &mut self.0.get_mut(&at)?.refusals;
        let Some(kind) = refusal else {
            refusals.remove(&by);
            return None;
        };
        let is_new = refusals.insert(by, kind) != Some(kind);
        is_new.then_some(Notice { at, peer: by, refusal })
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Message};

    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    struct Deaf;

    impl Inbox for Deaf {
        raft_core::without! {
            deliver_from_host bootstrap_fingerprint introduction deliver_introduction
        }

        fn deliver(&self, _message: Message) {}

        fn peer_unreachable(&self, _peer: NodeId) {}
    }

    fn pair() -> Endpoints {
        let mut endpoints = Endpoints::default();
        for node in [ONE, TWO] {
            endpoints.join(node, Endpoint::new(node.get(), Arc::new(Deaf), Incarnation(5)));
        }
        endpoints
    }

    fn peer(node: NodeId, incarnation: u64) -> PeerAddress {
        PeerAddress { incarnation: Some(Incarnation(incarnation)), ..PeerAddress::new(node, "") }
    }

    fn versions(in_force: u64, committed: u64) -> MembershipVersions {
        MembershipVersions::in_force(Some(LogIndex(in_force)))
            .with_committed(Some(LogIndex(committed)))
    }

    #[test]
    fn nodes_are_connected_while_neither_refuses_the_other() {
        let mut endpoints = pair();
        endpoints.set_peers(ONE, 1, &[peer(TWO, 5)], versions(3, 3));
        assert!(endpoints.accept_each_other(ONE, TWO), "node 2 may lack the membership of node 1");
        endpoints.set_peers(TWO, 2, &[peer(ONE, 5)], versions(3, 3));
        assert!(endpoints.accept_each_other(ONE, TWO));

        let notices = endpoints.set_peers(ONE, 1, &[peer(TWO, 6)], versions(4, 4));
        assert!(!endpoints.accept_each_other(ONE, TWO));
        let lost = [(ONE, TWO), (TWO, ONE)].map(|(at, peer)| Notice { at, peer, refusal: None });
        assert_eq!(notices[..2], lost);
        let refusal = Some(PeerRefusal::WrongIncarnation);
        assert_eq!(notices[2..], [Notice { at: TWO, peer: ONE, refusal }]);
        assert_eq!(endpoints.set_peers(ONE, 1, &[peer(TWO, 6)], versions(4, 4)), []);
        assert_eq!(
            endpoints.set_peers(ONE, 9, &[peer(TWO, 5)], versions(4, 4)),
            [],
            "it has ended"
        );
        assert!(!endpoints.accept_each_other(ONE, TWO));
    }

    #[test]
    fn node_with_an_uncommitted_membership_accepts_every_leader_that_may_replace_it() {
        let mut endpoints = pair();
        endpoints.set_peers(ONE, 1, &[], versions(501, 3));
        endpoints.set_peers(TWO, 2, &[peer(ONE, 5)], versions(115, 115));
        assert!(endpoints.accept_each_other(ONE, TWO));
        endpoints.set_peers(ONE, 1, &[], versions(501, 501));
        assert!(!endpoints.accept_each_other(ONE, TWO));
    }
}
