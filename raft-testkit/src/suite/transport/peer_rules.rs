//! The rules about the peer set: incarnations, bootstraps and addresses. A function panics if its
//! rule is violated.

use raft_core::ports::{MembershipVersions, PeerAddress, PeerRefusal, Transport};
use raft_core::{Incarnation, LogIndex, NodeId};

use super::factory::{TestNode, TransportFactory};
use super::members::{Member, connected, set_peers, start, start_with_fingerprint};
use super::messages::vote;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);
const OLD: Incarnation = Incarnation(50_001);
const NEW: Incarnation = Incarnation(50_002);

fn incarnation(node: NodeId, incarnation: Incarnation) -> TestNode {
    TestNode { incarnation: Some(incarnation), ..TestNode::from(node) }
}

fn bootstrapped(node: NodeId, fingerprint: u64) -> TestNode {
    TestNode { bootstrap_fingerprint: Some(fingerprint), ..TestNode::from(node) }
}

fn admitted(address: PeerAddress, incarnation: Incarnation) -> PeerAddress {
    PeerAddress { incarnation: Some(incarnation), ..address }
}

/// A node whose data directory was created anew is refused until its incarnation is admitted: it has
/// lost its votes and its log. It learns the reason, which names the admitted incarnation.
pub fn refuses_a_peer_of_another_incarnation<F: TransportFactory>(mut factory: F) {
    let one = start(&mut factory, incarnation(ONE, OLD));
    let two = start(&mut factory, incarnation(TWO, NEW));
    one.transport.set_peers(&[admitted(factory.address(TWO), OLD)], None);
    two.transport.set_peers(&[admitted(factory.address(ONE), OLD)], None);
    two.inbox.wait_until("node 2 has learned of the refusal", |r| {
        r.is_refused(ONE, PeerRefusal::WrongIncarnation)
    });
    let refusals = two.inbox.record().refusals.clone();
    let named = |(_, kind, reason): &(NodeId, PeerRefusal, String)| {
        *kind != PeerRefusal::WrongIncarnation || reason.contains(&OLD.to_string())
    };
    assert!(refusals.iter().all(named), "the admitted incarnation is not in {refusals:?}");
    one.send(vote(F::CLUSTER, ONE, TWO, 66));
    two.send(vote(F::CLUSTER, TWO, ONE, 66));
    let wrong = one.inbox.record().is_refused(TWO, PeerRefusal::WrongIncarnation);
    assert!(!wrong, "node 1 was refused for its incarnation, which is admitted");

    one.transport.set_peers(&[admitted(factory.address(TWO), NEW)], None);
    one.reach(F::CLUSTER, &two);
    two.reach(F::CLUSTER, &one);
    assert!(one.inbox.record().messages.is_empty() && two.inbox.record().messages.is_empty());
}

/// An incarnation that is no longer admitted is disconnected at once, and admitted again on demand.
pub fn disconnects_a_peer_whose_incarnation_is_no_longer_admitted<F: TransportFactory>(
    mut factory: F,
) {
    let one = start(&mut factory, incarnation(ONE, OLD));
    let two = start(&mut factory, incarnation(TWO, OLD));
    set_peers(&mut factory, &two, &[ONE]);
    one.transport.set_peers(&[admitted(factory.address(TWO), OLD)], None);
    one.reach(F::CLUSTER, &two);
    two.reach(F::CLUSTER, &one);
    two.inbox.record().unreachable.clear();

    one.transport.set_peers(&[admitted(factory.address(TWO), NEW)], None);
    two.inbox.wait_until("node 2 has learned of the refusal", |r| {
        r.is_refused(ONE, PeerRefusal::WrongIncarnation) && r.unreachable_count(ONE) > 0
    });
    two.send(vote(F::CLUSTER, TWO, ONE, 66));
    one.send(vote(F::CLUSTER, ONE, TWO, 66));

    one.transport.set_peers(&[admitted(factory.address(TWO), OLD)], None);
    two.reach(F::CLUSTER, &one);
    one.reach(F::CLUSTER, &two);
    assert!(one.inbox.record().messages.is_empty() && two.inbox.record().messages.is_empty());
}

/// Two nodes that were bootstrapped with different memberships must not form a quorum together.
/// Both learn the reason. A node without a fingerprint, which was added to a running cluster, connects to
/// the nodes of its cluster; a transport may refuse it at those of others from then on.
pub fn nodes_of_different_bootstraps_refuse_each_other<F: TransportFactory>(mut factory: F) {
    let one = start(&mut factory, bootstrapped(ONE, 0xaaaa));
    let two = start(&mut factory, bootstrapped(TWO, 0xbbbb));
    only_equal_fingerprints_connect(factory, one, two);
}

/// A node of `raft-server` states its fingerprint through its inbox, and through no configuration.
pub fn takes_the_fingerprint_from_its_inbox<F: TransportFactory>(mut factory: F) {
    let one = start_with_fingerprint(&mut factory, ONE.into(), Some(0xaaaa));
    let two = start_with_fingerprint(&mut factory, TWO.into(), Some(0xbbbb));
    only_equal_fingerprints_connect(factory, one, two);
}

/// A cluster whose program has always configured a fingerprint keeps it while it is upgraded. In no group: it is
/// for transports with such a configuration.
pub fn configured_fingerprint_replaces_that_of_the_inbox<F: TransportFactory>(mut factory: F) {
    let one = start_with_fingerprint(&mut factory, bootstrapped(ONE, 0xaaaa), Some(0xcccc));
    let two = start_with_fingerprint(&mut factory, bootstrapped(TWO, 0xbbbb), Some(0xcccc));
    only_equal_fingerprints_connect(factory, one, two);
}

fn only_equal_fingerprints_connect<F: TransportFactory>(
    mut factory: F,
    one: Member<F::Transport>,
    two: Member<F::Transport>,
) {
    let three = start(&mut factory, THREE);
    set_peers(&mut factory, &one, &[TWO, THREE]);
    set_peers(&mut factory, &two, &[ONE]);
    set_peers(&mut factory, &three, &[ONE]);
    for (member, other) in [(&one, TWO), (&two, ONE)] {
        member.inbox.wait_until("the refusal was reported", |r| {
            r.is_refused(other, PeerRefusal::OtherBootstrap)
        });
        member.send(vote(F::CLUSTER, member.node, other, 66));
    }
    three.reach(F::CLUSTER, &one);
    one.reach(F::CLUSTER, &three);
    let refused = one.inbox.record().is_refused(THREE, PeerRefusal::OtherBootstrap);
    assert!(!refused, "a node without a fingerprint was compared");
    for member in [&one, &two] {
        assert!(member.inbox.record().messages.is_empty(), "at node {}", member.node);
    }
}

/// A node that is not in the peer set of another one learns so: otherwise a removed node could not
/// report why it reaches no peer.
pub fn reports_that_a_node_is_not_a_peer<F: TransportFactory>(mut factory: F) {
    let members = connected(&mut factory, 2);
    let (one, two) = (&members[0], &members[1]);
    one.transport.set_peers(&[], None);
    two.inbox.wait_until("node 2 has learned of it", |r| r.is_refused(ONE, PeerRefusal::NotAPeer));
    assert!(one.inbox.record().refusals.is_empty(), "node 1 was not refused");
}

/// A node that was down while the members changed may not have the leader in its peer set. It accepts that
/// leader, and responds to it without an address.
pub fn responds_to_a_leader_that_it_does_not_know<F: TransportFactory>(mut factory: F) {
    let behind = start(&mut factory, ONE);
    let leader = start(&mut factory, TWO);
    behind.transport.set_peers(&[], Some(LogIndex(3)));
    leader.transport.set_peers(&[factory.address(ONE)], Some(LogIndex(7)));
    leader.reach(F::CLUSTER, &behind);
    behind.reach(F::CLUSTER, &leader);
}

/// A node that was down while the members changed has an old configuration, which may lack the leader
/// or name an earlier incarnation of it. Only that leader can send it the present one.
pub fn accepts_every_node_of_a_later_configuration<F: TransportFactory>(mut factory: F) {
    const EARLY: Option<LogIndex> = Some(LogIndex(3));
    const LATE: Option<LogIndex> = Some(LogIndex(7));
    let behind = start(&mut factory, incarnation(ONE, OLD));
    let leader = start(&mut factory, incarnation(TWO, NEW));
    leader.transport.set_peers(&[admitted(factory.address(ONE), OLD)], LATE);
    for (peers, version) in [
        (vec![], None),
        (vec![factory.address(THREE)], EARLY),
        (vec![admitted(factory.address(TWO), OLD)], EARLY),
    ] {
        behind.transport.set_peers(&peers, version);
        leader.reach(F::CLUSTER, &behind);
        behind.reach(F::CLUSTER, &leader);
    }
    leader.inbox.record().refusals.clear();
    behind.transport.set_peers(&[admitted(factory.address(TWO), OLD)], LATE);
    leader.inbox.wait_until("the leader has learned of the refusal", |r| {
        r.is_refused(ONE, PeerRefusal::WrongIncarnation)
    });
    behind.transport.set_peers(&[], LATE);
    leader.inbox.wait_until("the leader has learned that it is no peer", |r| {
        r.is_refused(ONE, PeerRefusal::NotAPeer)
    });
}

/// An uncommitted configuration may be replaced by one with a lower or the same index, and only the leader
/// that does so can repair the log. It may be a node that the uncommitted one does not name. Once a
/// configuration is committed, every leader has it.
pub fn accepts_every_leader_that_may_replace_the_configuration<F: TransportFactory>(
    mut factory: F,
) {
    const COMMITTED: Option<LogIndex> = Some(LogIndex(3));
    const OF_LEADER: Option<LogIndex> = Some(LogIndex(115));
    const LATE: Option<LogIndex> = Some(LogIndex(501));
    let versions =
        |in_force, committed| MembershipVersions::in_force(in_force).with_committed(committed);
    let behind = start(&mut factory, incarnation(ONE, OLD));
    let leader = start(&mut factory, incarnation(TWO, NEW));
    let of_leader = [admitted(factory.address(ONE), OLD)];
    leader.transport.set_peers_of(&of_leader, versions(OF_LEADER, OF_LEADER));
    let others = [factory.address(THREE)];
    let earlier = [admitted(factory.address(TWO), OLD)];
    for (peers, in_force) in
        [(&others, LATE), (&others, OF_LEADER), (&earlier, LATE), (&earlier, OF_LEADER)]
    {
        behind.transport.set_peers_of(peers, versions(in_force, COMMITTED));
        leader.reach(F::CLUSTER, &behind);
        behind.reach(F::CLUSTER, &leader);
    }
    // A host that does not know what is committed.
    behind.transport.set_peers(&others, LATE);
    leader.reach(F::CLUSTER, &behind);
    leader.inbox.record().refusals.clear();
    behind.transport.set_peers_of(&others, versions(LATE, LATE));
    leader.inbox.wait_until("the leader has learned that it is no peer", |r| {
        r.is_refused(ONE, PeerRefusal::NotAPeer)
    });
}

/// The holder of a removed node's key can state any configuration, so a host that has a leader accepts no
/// node outside of the set.
pub fn refuses_every_outsider_if_the_host_does<F: TransportFactory>(mut factory: F) {
    let versions = MembershipVersions::in_force(Some(LogIndex(3)));
    let member = start(&mut factory, ONE);
    let removed = start(&mut factory, TWO);
    removed.transport.set_peers(&[factory.address(ONE)], Some(LogIndex(u64::MAX)));
    member.transport.set_peers_of(&[], versions);
    removed.reach(F::CLUSTER, &member);
    removed.inbox.record().refusals.clear();
    member.transport.set_peers_of(&[], versions.without_outsiders());
    removed.inbox.wait_until("the removed node has learned that it is no peer", |r| {
        r.is_refused(ONE, PeerRefusal::NotAPeer)
    });
}

/// The peer is dialled at its new address although a node still responds at the old one, and the
/// connections to other peers stay. Both instances of node 2 cannot dial node 1 themselves.
pub fn follows_a_peer_to_its_new_address<F: TransportFactory>(mut factory: F) {
    let one = start(&mut factory, ONE);
    let three = start(&mut factory, THREE);
    let silent = PeerAddress { node: ONE, ..factory.address(NodeId(9)) };
    let old = start(&mut factory, TWO);
    old.transport.set_peers(std::slice::from_ref(&silent), None);
    set_peers(&mut factory, &three, &[ONE]);
    set_peers(&mut factory, &one, &[TWO, THREE]);
    one.reach(F::CLUSTER, &old);
    one.reach(F::CLUSTER, &three);
    three.reach(F::CLUSTER, &one);
    for member in [&one, &three] {
        member.inbox.record().unreachable.clear();
    }

    factory.move_to_new_address(TWO);
    let new = start(&mut factory, TWO);
    new.transport.set_peers(&[silent], None);
    set_peers(&mut factory, &one, &[TWO, THREE]);
    one.reach(F::CLUSTER, &new);
    new.reach(F::CLUSTER, &one);
    let lost = |at: &Member<F::Transport>, of: NodeId| at.inbox.record().unreachable_count(of);
    assert!(lost(&one, TWO) <= 1, "one reconnect");
    assert_eq!((lost(&one, THREE), lost(&three, ONE)), (0, 0), "node 3 was disconnected");
}
