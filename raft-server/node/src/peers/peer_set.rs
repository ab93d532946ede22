//! The peers of the transport, which follow the membership in force.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{MembershipVersions, PeerAddress, Transport};
use raft_core::{Event, LogIndex, Membership, NodeId, Participation, Timestamp};

use super::in_force::{InForce, PublishedMembership};
use super::outsiders::Outsiders;

/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::node::peer_set";

/// How many election timeouts a node waits for a leader that it knows, and for a removed node to learn of its
/// removal.
const PATIENCE_ELECTION_TIMEOUTS: u32 = 10;

/// Sets the peers of a transport to the members of the configuration in force and to those that were
/// removed last: a removed node learns of its removal from the leader, which still sends to it. It has
/// [`PATIENCE_ELECTION_TIMEOUTS`] for that once the removal is committed; then it is refused. Publishes
/// the configuration to the handles.
///
/// A peer is accepted only under the incarnation that a committed configuration pins, unless it may have
/// a later configuration. This is an early refusal with a reason for the operator; the core checks every
/// message itself.
pub(crate) struct PeerSet {
    transport: Arc<dyn Transport>,
    /// The addresses that the host knows without a configuration.
    listed: BTreeMap<NodeId, PeerAddress>,
    own: NodeId,
    current: Arc<Membership>,
    /// The nodes that earlier configurations name and the current one does not, until their time is over.
    removed: BTreeMap<NodeId, Removed>,
    /// The index of the current configuration.
    version: LogIndex,
    /// The last configuration that is known to be committed, and its index.
    committed: Option<(LogIndex, Arc<Membership>)>,
    published: Arc<PublishedMembership>,
    /// Whether this node's part in the configuration in force is published. It may change until the
    /// configuration is committed.
    is_settled: bool,
    outsiders: Outsiders,
    /// The leader that was observed last, and whether it is in the peer set or this node.
    leader: Option<(Option<NodeId>, bool)>,
    /// Whether the listed nodes are peers beside the members.
    asks_listed: bool,
    has_lost_data: bool,
}

/// A former member.
struct Removed {
    peer: PeerAddress,
    /// When it leaves the set; known once a configuration without it is committed.
    until: Option<Timestamp>,
}

impl PeerSet {
    /// Sets the peers of a transport for the first time. `is_committed` is whether the published
    /// configuration is known to be committed.
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        own: NodeId,
        listed: Vec<PeerAddress>,
        published: Arc<PublishedMembership>,
        is_committed: bool,
    ) -> Self {
        transport.set_further_addresses(&listed);
        let listed = listed.into_iter().map(|peer| (peer.node, peer)).collect();
        let InForce { version, membership: current, .. } = published.known().clone();
        let waits = current.members().is_empty();
        let is_committed = is_committed && !waits;
        let committed = is_committed.then(|| (version, Arc::clone(&current)));
        let set = Self {
            transport,
            listed,
            own,
            current,
            removed: BTreeMap::new(),
            version,
            committed,
            published,
            is_settled: false,
            outsiders: if waits { Outsiders::Accepted } else { Outsiders::Refused },
            leader: None,
            asks_listed: false,
            has_lost_data: false,
        };
        set.apply();
        set
    }

    /// Whether the configuration in force is committed and published.
    pub(crate) const fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub(crate) fn listed(&self) -> Vec<NodeId> {
        self.listed.keys().copied().collect()
    }

    /// A founder that has had no leader also connects to the listed nodes, and so does a node that has had none for long: one of
    /// them may know that it has lost its data, or was removed. A founder that has lost its data accepts the leader that admits
    /// it, which its bootstrap may not name.
    pub(crate) fn follow_life(&mut self, listens: bool, searches: bool, has_lost_data: bool) {
        let asks = listens || searches && self.outsiders == Outsiders::Accepted;
        let now = (asks && self.listed.keys().any(|&it| !self.current.contains(it)), has_lost_data);
        if (self.asks_listed, self.has_lost_data) != now {
            (self.asks_listed, self.has_lost_data) = now;
            self.apply();
        }
    }

    /// Notices that another configuration is in force.
    pub(crate) fn on_event(&mut self, event: &Event, core: &raft_core::Node) {
        if let Event::MembershipInForce { version, membership } = event {
            // Otherwise the same step has put a later one in force.
            let of_core = Some(core.membership()).filter(|it| ***it == *membership).cloned();
            self.on_membership(*version, of_core.unwrap_or_else(|| Arc::new(membership.clone())));
        }
    }

    fn on_membership(&mut self, version: LogIndex, membership: Arc<Membership>) {
        let previous = std::mem::replace(&mut self.current, Arc::clone(&membership));
        // A node that was removed earlier has stopped if a new member takes its address.
        for node in membership.members().into_iter().filter(|&node| !previous.contains(node)) {
            let taken = self.peer(&membership, node).address;
            self.removed.retain(|_, removed| taken.is_empty() || removed.peer.address != taken);
        }
        for node in previous.members().into_iter().filter(|&node| !membership.contains(node)) {
            self.removed.insert(node, Removed { peer: self.peer(&previous, node), until: None });
        }
        self.removed.retain(|&node, _| !membership.contains(node));
        self.version = version;
        self.is_settled = false;
        self.leader = None;
        self.apply();
        self.published.change(|it| (it.version, it.membership) = (version, membership));
    }

    /// Follows the state of the core: whether the configuration in force is committed, and which leader is in
    /// contact.
    pub(crate) fn observe(
        &mut self,
        core: &raft_core::Node,
        leader: Option<NodeId>,
        now: Timestamp,
    ) {
        self.settle(core);
        let patience = core.election_timeout_min().saturating_mul(PATIENCE_ELECTION_TIMEOUTS);
        self.observe_leader(leader, now, patience);
    }

    /// Publishes this node's part in the configuration, if it may have changed.
    fn settle(&mut self, core: &raft_core::Node) {
        if self.is_settled {
            return;
        }
        self.published.known().committed = Arc::clone(core.committed_membership());
        let status = core.status();
        if status.membership_version <= status.commit_index {
            self.on_settled();
        }
        let participation = status.participation;
        if self.published.known().participation != participation {
            self.published.change(|it| it.participation = participation);
            log_participation(participation);
        }
    }

    /// The configuration in force is committed.
    fn on_settled(&mut self) {
        self.is_settled = true;
        let is_known = self.committed.as_ref().is_some_and(|&(known, _)| known == self.version);
        if !is_known && !self.current.members().is_empty() {
            self.committed = Some((self.version, Arc::clone(&self.current)));
            self.apply();
        }
    }

    /// Notes which leader is in contact. Refuses a removed node once its time is over, and accepts nodes
    /// that this node does not know while only they could lead it.
    fn observe_leader(&mut self, leader: Option<NodeId>, now: Timestamp, patience: Duration) {
        let (is_settled, waiting) = (self.is_settled, self.removed.len());
        self.removed.retain(|_, Removed { until, .. }| {
            *until = until.or_else(|| is_settled.then(|| now.after(patience)));
            until.is_none_or(|until| now < until)
        });
        let is_any_refused = self.removed.len() < waiting;
        if is_any_refused {
            self.leader = None;
        }
        let is_known = match self.leader {
            Some((observed, is_known)) if observed == leader => is_known,
            Some(_) | None => leader.is_some_and(|leader| self.knows(leader)),
        };
        self.leader = Some((leader, is_known));
        let before = self.outsiders;
        self.outsiders.observe(is_known, now, patience);
        let accepts = |outsiders| outsiders == Outsiders::Accepted;
        if is_any_refused || accepts(before) != accepts(self.outsiders) {
            self.apply();
        }
    }

    /// When [`observe`](Self::observe) has to be called again although nothing happens.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let removals = self.removed.values().filter_map(|removed| removed.until);
        removals.chain(self.outsiders.deadline()).min()
    }

    /// A witness does not count. It may have dropped the entries that name the only full member which can lead, and it wins
    /// one election after the other while this node refuses that member.
    fn knows(&self, leader: NodeId) -> bool {
        let is_witness = self.current.is_witness(leader);
        !is_witness && (self.current.contains(leader) || self.removed.contains_key(&leader))
    }

    fn apply(&self) {
        let in_force = (!self.current.members().is_empty()).then_some(self.version);
        let committed = self.committed.as_ref().map(|&(version, _)| version);
        let versions = MembershipVersions::in_force(in_force).with_committed(committed);
        let versions = match self.outsiders {
            _ if self.has_lost_data => versions,
            Outsiders::Accepted => versions,
            Outsiders::Refused | Outsiders::RefusedUntil(_) => versions.without_outsiders(),
        };
        self.transport.set_removed_peers(&Vec::from_iter(self.removed.keys().copied()));
        self.transport.set_peers_of(&self.peers(), versions);
    }

    /// Without a configuration, the listed nodes: one of them may be the leader that adds this node.
    fn peers(&self) -> Vec<PeerAddress> {
        if self.current.members().is_empty() {
            return self.listed.values().cloned().collect();
        }
        let members = self.current.members().into_iter().map(|node| self.peer(&self.current, node));
        let removed = self.removed.values().map(|removed| removed.peer.clone());
        let listed = self.listed.values().filter(|_| self.asks_listed).cloned();
        let all = listed.chain(members).chain(removed);
        let others = all.filter(|peer| peer.node != self.own && !self.is_predecessor(peer));
        let mut peers: BTreeMap<_, _> = others.map(|peer| (peer.node, peer)).collect();
        // The change may be rolled back, and another incarnation may lead until then.
        for peer in peers.values_mut().filter(|peer| !self.is_admission_committed(peer)) {
            peer.incarnation = None;
        }
        peers.into_values().collect()
    }

    /// Whether this node replaces the peer at its address, and has not yet caught up with the configuration that says
    /// so. It would dial itself.
    fn is_predecessor(&self, peer: &PeerAddress) -> bool {
        let at_address = self.listed.values().filter(|listed| listed.address == peer.address);
        !self.current.contains(self.own)
            && !self.listed.contains_key(&peer.node)
            && !peer.address.is_empty()
            && at_address.map(|listed| listed.node).eq([self.own])
    }

    /// Whether a committed configuration admits the peer in its incarnation.
    fn is_admission_committed(&self, peer: &PeerAddress) -> bool {
        self.committed.as_ref().is_some_and(|(version, membership)| {
            *version == self.version || membership.incarnation(peer.node) == peer.incarnation
        })
    }

    fn peer(&self, membership: &Membership, node: NodeId) -> PeerAddress {
        let info = membership.nodes.get(&node);
        let address = match info.map(|info| info.peer_address.as_str()) {
            Some("") | None => self.listed.get(&node).map_or("", |listed| listed.address.as_str()),
            Some(address) => address,
        };
        PeerAddress { incarnation: membership.incarnation(node), ..PeerAddress::new(node, address) }
    }
}

fn log_participation(participation: Participation) {
    match participation {
        Participation::Voter => tracing::info!(target: TARGET, "this node is a voter"),
        Participation::Learner => tracing::info!(target: TARGET, "this node is a learner"),
        Participation::NotAMember => tracing::info!(target: TARGET, "this node is not a member"),
        Participation::Removed => {
            tracing::warn!(target: TARGET, "this node was removed and has no vote")
        }
        Participation::NotAdmitted { admitted } => {
            tracing::error!(target: TARGET, %admitted, "another incarnation of this node is admitted");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use raft_core::{Incarnation, MemberInfo, Message};
    use tokio::sync::watch;

    use super::*;
    use crate::observation::status::MembershipInForce;

    const PATIENCE: Duration = Duration::from_nanos(10);

    /// A transport that records its peers, the versions of their configurations, and which peers are removed.
    #[derive(Default)]
    struct Recorder(Mutex<(Vec<PeerAddress>, MembershipVersions)>, Mutex<Vec<NodeId>>);

    impl Transport for Recorder {
        raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

        fn send(&self, _message: Message) {}

        fn set_removed_peers(&self, peers: &[NodeId]) {
            *self.1.lock().expect("no panic under this lock") = peers.to_vec();
        }

        fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
            self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
        }

        fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
            *self.0.lock().expect("no panic under this lock") = (peers.to_vec(), versions);
        }
    }

    /// The id, address and accepted incarnation of a peer.
    type Peer = (u64, String, Option<u64>);

    impl Recorder {
        fn peers(&self) -> Vec<Peer> {
            let (peers, _) = self.0.lock().expect("no panic under this lock").clone();
            let seen = |peer: PeerAddress| {
                (peer.node.get(), peer.address, peer.incarnation.map(Incarnation::get))
            };
            peers.into_iter().map(seen).collect()
        }

        fn versions(&self) -> MembershipVersions {
            self.0.lock().expect("no panic under this lock").1
        }

        fn version(&self) -> Option<u64> {
            self.versions().stated().map(LogIndex::get)
        }
    }

    fn peer(node: u64, address: &str, incarnation: Option<u64>) -> Peer {
        (node, address.to_owned(), incarnation)
    }

    fn described(voters: &[u64], address: &str, incarnation: u64) -> Membership {
        let incarnation = Some(Incarnation(incarnation));
        let info =
            MemberInfo { incarnation, peer_address: address.to_owned(), ..MemberInfo::default() };
        let mut membership = Membership::of_voters(voters.iter().copied().map(NodeId));
        membership.nodes = membership.voters.iter().map(|&node| (node, info.clone())).collect();
        membership
    }

    /// The peers of node 1, which waits for a leader that adds it and knows two addresses.
    fn waiting() -> (Arc<Recorder>, PeerSet, watch::Receiver<MembershipInForce>) {
        let recorder = Arc::new(Recorder::default());
        let transport = Arc::clone(&recorder) as Arc<dyn Transport>;
        let (version, membership) = (LogIndex::ZERO, Arc::default());
        let participation = Participation::NotAMember;
        let first = InForce { version, membership, participation, committed: Arc::default() };
        let published = Arc::new(PublishedMembership::new(first));
        let seen = published.subscribe();
        let listed =
            vec![PeerAddress::new(NodeId(2), "listed-2"), PeerAddress::new(NodeId(9), "listed-9")];
        (recorder, PeerSet::new(transport, NodeId(1), listed, published, true), seen)
    }

    #[test]
    fn peers_are_the_members_and_all_that_were_just_removed() {
        let (recorder, mut set, published) = waiting();
        assert_eq!(recorder.peers(), [peer(2, "listed-2", None), peer(9, "listed-9", None)]);
        assert_eq!(recorder.version(), None, "every node has a later configuration");

        set.on_membership(LogIndex::ZERO, Arc::new(Membership::of_voters([1, 2, 3].map(NodeId))));
        assert_eq!(recorder.peers(), [peer(2, "listed-2", None), peer(3, "", None)]);
        assert_eq!(recorder.version(), Some(0));

        set.on_membership(LogIndex(2), Arc::new(described(&[1, 2, 3], "a", 5)));
        set.on_settled();
        set.on_membership(LogIndex(3), Arc::new(described(&[1, 3, 4], "b", 5)));
        set.on_settled();
        let removed = peer(2, "a", Some(5));
        let peers = [removed, peer(3, "b", Some(5)), peer(4, "b", Some(5))];
        assert_eq!(recorder.peers(), peers);
        set.on_membership(LogIndex(4), Arc::new(described(&[1, 4], "b", 5)));
        set.on_settled();
        assert_eq!(recorder.peers(), peers, "node 2 may not know of its removal yet");
        assert_eq!(recorder.version(), Some(4));
        assert_eq!(published.borrow().version, LogIndex(4));
        assert_eq!(published.borrow().membership, described(&[1, 4], "b", 5));
    }

    /// A dial of the removed node would reach the new one, and both sides would warn of a wrong address.
    #[test]
    fn removed_node_is_no_peer_once_a_new_member_has_its_address() {
        let (recorder, mut set, _) = waiting();
        set.on_membership(LogIndex(2), Arc::new(described(&[1, 3], "a", 5)));
        set.on_membership(LogIndex(3), Arc::new(described(&[1], "a", 5)));
        set.on_membership(LogIndex(4), Arc::new(described(&[1, 4], "b", 5)));
        assert_eq!(recorder.peers(), [peer(3, "a", None), peer(4, "b", None)]);
        assert_eq!(*recorder.1.lock().expect("no panic under this lock"), [NodeId(3)]);
        set.on_membership(LogIndex(5), Arc::new(described(&[1, 4, 5], "a", 5)));
        assert_eq!(recorder.peers(), [peer(4, "a", None), peer(5, "a", None)]);
    }

    #[test]
    fn new_member_does_not_dial_the_former_member_at_its_own_address() {
        let (recorder, mut set, _) = waiting();
        set.listed.insert(NodeId(1), PeerAddress::new(NodeId(1), "a"));
        set.on_membership(LogIndex(2), Arc::new(described(&[2, 3], "a", 5)));
        assert_eq!(recorder.peers(), [peer(2, "a", None)], "a listed node may have moved");
    }

    /// Its key proves that it was a member once, and it may state any configuration.
    #[test]
    fn removed_node_is_refused_soon_after_its_removal() {
        let (recorder, mut set, _) = waiting();
        let accepts =
            |recorder: &Recorder| recorder.versions().accepts_outsider(Some(LogIndex(u64::MAX)));
        assert!(accepts(&recorder), "a node without a configuration knows no leader");
        set.on_membership(LogIndex(2), Arc::new(described(&[1, 2, 3], "a", 5)));
        set.observe_leader(Some(NodeId(9)), Timestamp(1), PATIENCE);
        assert!(accepts(&recorder), "node 9 leads, and the log does not name it yet");
        set.observe_leader(Some(NodeId(2)), Timestamp(2), PATIENCE);
        assert!(!accepts(&recorder));

        set.on_membership(LogIndex(3), Arc::new(described(&[1, 2], "a", 5)));
        set.observe_leader(Some(NodeId(2)), Timestamp(30), PATIENCE);
        assert_eq!((recorder.peers().len(), set.deadline()), (2, None), "not committed");
        set.on_settled();
        set.observe_leader(Some(NodeId(2)), Timestamp(40), PATIENCE);
        assert_eq!((recorder.peers().len(), set.deadline()), (2, Some(Timestamp(50))));
        set.observe_leader(Some(NodeId(2)), Timestamp(50), PATIENCE);
        assert_eq!((recorder.peers(), set.deadline()), (vec![peer(2, "a", Some(5))], None));

        set.observe_leader(None, Timestamp(60), PATIENCE);
        assert!(!accepts(&recorder), "an election");
        set.observe_leader(None, Timestamp(70), PATIENCE);
        assert!(accepts(&recorder), "all members that this node knows may have been replaced");
    }

    /// The replacement may be rolled back by a leader that is the earlier incarnation.
    #[test]
    fn both_incarnations_are_accepted_until_a_replacement_is_committed() {
        let (recorder, mut set, _) = waiting();
        set.on_membership(LogIndex(2), Arc::new(described(&[1, 2], "a", 5)));
        assert_eq!(recorder.peers(), [peer(2, "a", None)], "another one may be admitted instead");
        set.on_settled();
        assert_eq!(recorder.peers(), [peer(2, "a", Some(5))]);
        set.on_membership(LogIndex(3), Arc::new(described(&[1, 2], "a", 6)));
        assert_eq!(recorder.peers(), [peer(2, "a", None)]);
        set.on_settled();
        assert_eq!(recorder.peers(), [peer(2, "a", Some(6))]);
    }

    /// A leader of a later term may replace an uncommitted configuration by one with a lower index.
    #[test]
    fn a_peer_may_lead_with_every_configuration_after_the_last_committed_one() {
        let (recorder, mut set, _) = waiting();
        set.on_membership(LogIndex(2), Arc::new(described(&[1, 2], "a", 5)));
        set.on_settled();
        set.on_membership(LogIndex(9), Arc::new(described(&[1, 2, 3], "a", 5)));
        let may_lead = |version| recorder.versions().may_lack(Some(LogIndex(version)));
        assert_eq!([2, 3, 9, 10].map(may_lead), [false, true, true, true]);
        set.on_settled();
        assert_eq!([2, 3, 9, 10].map(may_lead), [false, false, false, true]);
    }
}
