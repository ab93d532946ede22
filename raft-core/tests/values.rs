//! Values of the public interface: their text, their sizes and their limits.

use std::collections::BTreeSet;

use raft_core::{
    ADDRESS_BYTES_MAX, ClusterId, Entries, Entry, FollowerProposals, LimitName, LogId, LogIndex,
    MEMBERS_MAX, MemberInfo, Membership, MembershipError, NodeId, Prng, Term,
};
use raft_testkit::{Cluster, append, heartbeat, propose};

/// Voters from 1 on, and learners from 101 on.
fn members(voters: usize, learners: usize) -> Membership {
    let mut membership = Membership::of_voters((1..).map(NodeId).take(voters));
    membership.learners = (101..).map(NodeId).take(learners).collect();
    membership
}

#[test]
fn identifiers_have_a_text() {
    assert_eq!(LogId::new(Term(2), LogIndex(5)).to_string(), "5@2");
    assert_eq!(LimitName::TailBytes.to_string(), "tail_bytes_max");
    let cluster = ClusterId(0xc1);
    assert_eq!(cluster.to_string(), "000000000000000000000000000000c1");
    assert_eq!(format!("{cluster:?}"), cluster.to_string());
    assert_eq!(cluster.to_string().parse(), Ok(cluster));
}

#[test]
fn configurations_at_the_limits_are_valid() {
    assert_eq!(members(MEMBERS_MAX - 1, 1).check(), Ok(()));
    let too_many = Err(MembershipError::TooMany(MEMBERS_MAX + 1));
    assert_eq!(members(MEMBERS_MAX, 1).check(), too_many);

    let mut repeated = members(MEMBERS_MAX, 0);
    repeated.outgoing = repeated.voters.clone();
    assert_eq!(repeated.check(), Ok(()));
    repeated.learners = BTreeSet::from([NodeId(1)]);
    assert_eq!(repeated.check(), Err(MembershipError::TooMany(2 * MEMBERS_MAX + 1)));

    let with_address = |bytes| {
        let info = MemberInfo { peer_address: "a".repeat(bytes), ..MemberInfo::default() };
        let mut membership = members(1, 0);
        membership.nodes.insert(NodeId(1), info);
        membership.check()
    };
    assert_eq!(with_address(ADDRESS_BYTES_MAX), Ok(()));
    assert!(with_address(ADDRESS_BYTES_MAX + 1).is_err());
}

/// The memory of a configuration counts towards the limits of the log.
#[test]
fn weight_of_a_configuration_is_that_of_its_members_and_addresses() {
    let weight = |membership: &Membership| {
        Entry::membership(LogId::ORIGIN, membership.clone()).weight_bytes()
    };
    assert!(weight(&members(1, 0)) < 1_000);
    let mut membership = members(3, 2);
    assert_eq!(membership.size(), 5);
    let member = weight(&membership) - weight(&members(3, 1));
    assert!(member >= size_of::<NodeId>() as u64);
    assert_eq!(weight(&membership) - weight(&members(1, 0)), 4 * member);

    let before = weight(&membership);
    membership.nodes.insert(NodeId(1), MemberInfo::default());
    let info = 2 * (size_of::<NodeId>() + size_of::<MemberInfo>()) as u64;
    assert_eq!(weight(&membership) - before, info, "a node of a map may be half full");
    let (peer_address, client_address) = ("a".repeat(3), "a".repeat(5));
    let addresses = MemberInfo { peer_address, client_address, ..MemberInfo::default() };
    membership.nodes.insert(NodeId(1), addresses);
    assert_eq!(weight(&membership) - before, info + 8);
}

#[test]
fn entries_are_compared_and_shown_like_a_list() {
    let list = [1, 2].map(|index| Entry::empty(LogId::new(Term(1), LogIndex(index))));
    let entries = Entries::from(list.to_vec());
    assert_ne!(entries, entries.part(0..1));
    assert_eq!(format!("{entries:?}"), format!("{list:?}"));
}

#[test]
fn random_numbers_reach_every_value() {
    let mut prng = Prng::new(1);
    let indexes: BTreeSet<_> = (0..100).map(|_| prng.index_below(3)).collect();
    assert_eq!(indexes, BTreeSet::from([0, 1, 2]));
    let hits = (0..1_000).filter(|_| prng.one_in(4)).count();
    assert!((200..300).contains(&hits), "{hits} of 1000");
}

/// Queues of hosts and transports are bounded by it.
#[test]
fn weight_of_a_message_is_that_of_its_entries_or_commands() {
    let mut c = Cluster::new(3).follower_proposals(FollowerProposals::Forward);
    c.elect(1);
    c.deliver_all();
    c.heartbeat(1);
    c.propose(1, "add 1");
    c.propose(2, "add 100");
    let weight = |select| c.message(&select).body().weight_bytes();
    assert_eq!(weight(heartbeat().to(2)), 0);
    assert_eq!(weight(append().to(2).entries(1)), Entry::COMMAND_OVERHEAD_BYTES + 5);
    assert_eq!(weight(propose()), Entry::COMMAND_OVERHEAD_BYTES + 7);
}
