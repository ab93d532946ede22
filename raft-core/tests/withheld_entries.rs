//! A voter that is removed or demoted gets the entry that states it once the voters that stay hold it.

use raft_core::{FollowerProposals, FollowerReads, LogIndex, Participation, RoleKind};
use raft_testkit::{
    Cluster, CommandOutcome, Crash, RequestHandle, append, append_response, read_index,
};

use crate::steps::led_by_node_1;

fn led(voters: usize, spares: usize) -> Cluster {
    led_by_node_1(Cluster::new(voters).spares(spares))
}

/// The last entry in the log of a node.
fn last(c: &Cluster, node: u64) -> u64 {
    c.status(node).last_log.index.get()
}

fn expect_election_of(c: &mut Cluster, node: u64) {
    c.elect(node);
    let write = c.propose(node, "add 1");
    c.deliver_all();
    c.expect(write).is_applied();
}

/// With its removal in its log, a voter does not count itself, and its log is longer than those of the
/// others. If the leader fails then, two of three voters cannot elect any node.
#[test]
fn leader_fails_after_only_the_removed_or_demoted_voter_received_from_it() {
    type Change = fn(&mut Cluster) -> RequestHandle;
    let changes: [(&str, Change); 3] = [
        ("removes a voter", |c| c.remove(1, 3)),
        ("demotes a voter", |c| c.demote(1, 3)),
        ("replaces both other voters", |c| c.set_members(1, &[1, 4], &[])),
    ];
    for (name, change) in changes {
        for elected in [2, 3] {
            let title = format!("a leader fails that {name}: node {elected} is elected");
            let mut c = Cluster::new(3).spares(1).scenario(&title).described(
                "Only one of the voters that leave has received from the leader. It has a heartbeat and not \
                 the entry, so that the two voters elect a leader.",
            );
            c.elect(1);
            c.deliver_all();
            c.section(name).tests(&["membership_change/uncommitted"]);
            let requested = change(&mut c);
            c.deliver(append().from(1).to(3));
            c.drop(append().from(1));
            c.crash(1, Crash::LoseUnsynced);
            c.expect(requested).is_unknown();
            c.section("the others elect a leader");
            expect_election_of(&mut c, elected);
        }
    }
}

#[test]
fn removed_voter_gets_its_removal_once_it_is_committed() {
    let mut c = led(3, 0);
    let removed = c.remove(1, 3);
    let write = c.propose(1, "add 1");
    c.deliver(append().to(3));
    c.heartbeat(1);
    c.deliver(append().to(3));
    assert_eq!((last(&c, 1), last(&c, 3)), (3, 1), "it gets heartbeats");
    assert_eq!(c.status(3).participation, Participation::Voter);
    let explained = c.explain(1).to_string();
    let needs =
        "node 3 has acknowledged entry 1 of 3: it loses its vote by the membership of entry 2";
    assert!(explained.contains(needs), "{explained}");
    c.deliver(append().to(2));
    c.deliver(append_response().from(2));
    c.expect(removed).is_membership_changed();
    c.deliver_all();
    c.expect(write).is_applied();
    assert_eq!(c.status(3).participation, Participation::Removed);
    assert_eq!(c.status(1).progress.len(), 1, "node 3 knows of its removal");
}

/// Its copy does not count for the entries before its removal either.
#[test]
fn demoted_voter_keeps_up_with_the_log() {
    let mut c = led(3, 0);
    let writes = [c.propose(1, "add 1"), c.propose(1, "add 2")];
    let demoted = c.demote(1, 3);
    c.deliver_all();
    c.expect(demoted).is_membership_changed();
    writes.into_iter().for_each(|write| c.expect(write).is_applied());
    assert_eq!(last(&c, 3), last(&c, 1));
    let promoted = c.promote(1, 3);
    c.deliver_all();
    c.expect(promoted).is_membership_changed();
}

/// The next leader has the entry, too, and it is not committed.
#[test]
fn next_leader_withholds_the_entry_as_well() {
    let mut c = led(5, 0);
    c.remove(1, 5);
    c.deliver(append().to(2));
    c.drop(append().from(1));
    c.crash(1, Crash::LoseUnsynced);
    c.elect_with(2, &[3, 4]);
    c.deliver(append().from(2).to(5));
    assert_eq!(last(&c, 5), 1);
    assert_eq!(c.status(5).leader, c.status(2).leader, "it knows of the leader");
    c.deliver_all();
    c.expect_members(3, "1 2 3 4");
    assert_eq!(c.status(5).participation, Participation::Removed);
}

/// An outgoing voter is needed for the commitment of the joint configuration. It gets that once a majority
/// of the incoming voters holds it, and the final one once that is committed.
#[test]
fn outgoing_voters_get_a_joint_configuration_after_the_incoming_ones() {
    let mut c = led(3, 2);
    let change = c.set_members(1, &[1, 4, 5], &[]);
    c.deliver(append().to(2));
    assert_eq!(last(&c, 2), 1);
    // The new nodes lack the log: they reject the first append and get all entries with the second.
    for _ in 0..2 {
        c.deliver(append().to(4));
        c.deliver(append_response().from(4));
    }
    c.deliver(append().to(2));
    c.expect_members(2, "joint 1 2 3 -> 1 4 5");
    c.section("with its copy the joint configuration is committed, and the final one is withheld");
    c.deliver(append_response().from(2));
    c.expect_members(1, "1 4 5");
    c.deliver(append().to(2));
    c.expect_members(2, "joint 1 2 3 -> 1 4 5");
    c.deliver_all();
    c.expect(change).is_membership_changed();
    for node in [2, 3] {
        assert_eq!(c.status(node).participation, Participation::Removed);
    }
}

/// The removed node does not know of its removal, and requests the read index as before.
#[test]
fn leader_serves_reads_of_a_voter_whose_removal_is_not_committed() {
    let mut c = Cluster::new(3).follower_reads(FollowerReads::ReadIndex);
    c.elect(1);
    c.deliver_all();
    c.remove(1, 3);
    let read = c.read(3);
    c.deliver(read_index().from(3));
    c.hold(append().to(2).entries(1));
    c.deliver_all();
    assert_eq!(c.outcome(read), Some(&CommandOutcome::ReadReady(LogIndex(1))));
}

/// Its removal is committed before the leader responds: it may get no entry after that one.
#[test]
fn read_index_is_not_returned_to_a_node_that_is_removed_meanwhile() {
    let mut c = Cluster::new(3).follower_reads(FollowerReads::ReadIndex);
    c.elect(1);
    c.deliver_all();
    c.remove(1, 3);
    let read = c.read(3);
    c.deliver(read_index().from(3));
    c.deliver(append().to(2).entries(1));
    c.deliver(append_response().from(2));
    c.deliver_all();
    c.expect(read).is_to_be_retried();
}

#[test]
fn leader_refuses_commands_of_a_voter_whose_removal_is_not_committed() {
    let mut c = Cluster::new(3).follower_proposals(FollowerProposals::Forward);
    c.elect(1);
    c.deliver_all();
    c.remove(1, 3);
    let write = c.propose(3, "add 1");
    c.deliver_all();
    c.expect(write).is_redirected_to(1);
    assert_eq!(c.status(1).role, RoleKind::Leader);
}
