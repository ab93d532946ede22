//! What a node explains: one test for each finding.

use raft_core::{
    ApplyFailurePolicy, Entry, Event, FollowerProposals, FollowerReads, LogIndex, NodeId, Settings,
};
use raft_testkit::{
    Cluster, Crash, MemLogStore, append, append_response, handled, heartbeat, install_snapshot,
    leader_is, pre_vote, pre_vote_response, sent, vote,
};

use crate::steps::{millis, propose};

/// Node 1 leads, and everything is delivered.
fn led(c: Cluster) -> Cluster {
    let mut c = c;
    c.elect(1);
    c.heartbeat(1);
    c.deliver_all();
    c
}

#[test]
fn a_cluster_at_rest_waits_for_nothing() {
    let mut c = led(Cluster::new(3));
    propose(&mut c, 1);
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(c.explain(1).to_string(), "node 1: leader in term 1; nothing waits");
    let follower = "node 2: follower in term 1, node 1 leads; nothing waits";
    assert_eq!(c.explain(2).to_string(), follower);
}

#[test]
fn voters_without_contact_are_named() {
    let mut c = led(Cluster::new(5));
    c.crash(1, Crash::LoseUnsynced);
    c.crash(4, Crash::LoseUnsynced);
    c.crash(5, Crash::LoseUnsynced);
    c.advance(millis(12_000));
    c.campaign(2);
    c.deliver_all();
    c.expect_explained(2, "leader: 3 of 5 voters are needed, contact with 2 and 3 only; ");
    c.expect_explained(2, "the last message of 1 was 12.0 s ago; no message of 4 since the start");
    c.expect_explained(2, "granted by 2 and 3, refused by none, no response of 1, 4 and 5");
}

#[test]
fn a_leader_that_loses_its_quorum_explains_it() {
    let mut c = led(Cluster::new(3));
    c.cut_off(1);
    c.advance(millis(250));
    assert!(!c.explain(1).to_string().contains("voters are needed"));
    c.advance(millis(51));
    c.expect_explained(1, "2 of 3 voters are needed, contact with 1 only");
}

/// Both majorities of a joint configuration are needed.
#[test]
fn the_outgoing_voters_are_a_set_of_their_own() {
    let mut c = led(Cluster::new(3).spares(2));
    c.set_members(1, &[1, 4, 5], &[]);
    c.cut_off(2);
    c.cut_off(3);
    c.deliver_all();
    c.advance(millis(400));
    c.deliver_all();
    c.expect_explained(1, "2 of 3 voters of the outgoing configuration are needed, contact with 1");
    c.expect_explained(1, "membership: the joint membership of entry 2 is in force, and 1 is");
}

#[test]
fn a_node_without_members_or_vote_explains_why_it_never_campaigns() {
    let mut c = led(Cluster::new(3).spares(1));
    c.expect_explained(4, "the log names no members");
    c.add_learner(1, 4);
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.crash(1, Crash::LoseUnsynced);
    c.restart(4);
    c.expect_explained(4, "this node is a learner and has no vote");
    c.restart(1);
    c.elect(1);
    c.remove(1, 3);
    c.deliver_all();
    c.expect_explained(3, "this node was removed and has no vote");
}

#[test]
fn a_silent_leader_and_the_next_campaign_are_announced() {
    let mut c = led(Cluster::new(3));
    c.advance(millis(200));
    c.expect_explained(2, "leader: the last append of node 1 was 200 ms ago");
    c.restart(3);
    c.expect_explained(3, "the node campaigns in ");
}

#[test]
fn a_refused_candidate_is_named_with_the_reason() {
    let mut c = led(Cluster::new(3));
    c.cut_off(3);
    propose(&mut c, 1);
    c.heal();
    c.crash(1, Crash::LoseUnsynced);
    c.advance(millis(1_000));
    c.campaign(3);
    c.deliver_all();
    let behind = "candidate 3 was refused 0 ms ago: its log is behind: it ends in entry 1 of term \
                  1, the log of this node in entry 2 of term 1";
    c.expect_explained(2, behind);
    c.expect_explained(3, "pre-votes: granted by 3, refused by 2, no response of 1");
}

#[test]
fn a_second_candidate_of_the_term_is_refused() {
    let mut c = Cluster::new(3).pre_vote(false);
    c.campaign(1);
    c.campaign(2);
    c.deliver(vote().from(1).to(3));
    c.deliver(vote().from(2).to(3));
    c.expect_explained(3, "candidate 2 was refused 0 ms ago: this node voted for node 1");
}

#[test]
fn a_candidate_is_refused_while_the_leader_is_in_contact() {
    let mut c = led(Cluster::new(3).config(|settings| settings.check_quorum = true));
    c.cut(1, 2);
    c.advance(millis(200));
    c.campaign(3);
    c.deliver_all();
    c.expect_explained(2, "candidate 3 was refused 0 ms ago: this node has recent contact");
}

#[test]
fn a_vote_that_is_not_durable_and_a_busy_disk_are_explained() {
    let stall = |settings: &mut Settings| settings.storage_stall_timeout = Some(millis(1_500));
    let mut c = Cluster::new(3).config(stall);
    c.start();
    c.disk_by_hand(2);
    c.cut_off(3);
    c.campaign(1);
    c.deliver_all();
    c.advance(millis(1_000));
    c.expect_explained(2, "leader: the vote for node 1 is not durable yet");
    c.expect_explained(2, "disk: the disk of this node has been writing for 1.0 s, entry 0 of 0");
    c.expect_explained(2, "it counts as stalled after 1.5 s");
    c.advance(millis(2_000));
    c.expect_explained(2, "writing for 3.0 s");
    c.expect_explained(2, "it is stalled, so that the node neither leads nor campaigns");
}

#[test]
fn messages_of_a_wiped_node_are_explained_at_both_ends() {
    let mut c = led(Cluster::new(3));
    c.heartbeat(1);
    c.deliver_all();
    c.wipe(3);
    c.heartbeat(1);
    c.deliver_all();
    c.advance(millis(500));
    c.expect_explained(1, "followers: node 3 has acknowledged entry 1 of 1: it does not respond");
    c.expect_explained(3, "the log names no members");
    let refused = "a message of node 1 was refused 500 ms ago: it is addressed to incarnation 1";
    c.expect_explained(3, refused);
}

#[test]
fn a_halted_node_explains_it() {
    let mut c = led(Cluster::new(1));
    c.fail_commands(1);
    c.propose(1, "add 1");
    c.deliver_all();
    c.expect_explained(1, "leader: the node has halted");
    c.expect_explained(1, "apply: 1 of 2 committed entries are applied: the state machine failed");
}

#[test]
fn uncommitted_entries_name_the_voters_that_lack_them() {
    let mut c = led(Cluster::new(3));
    c.cut_off(2);
    c.disk_by_hand(1);
    c.propose(1, "add 1");
    c.expect_explained(1, "commit: entries 2 to 2 are not committed: entry 2 is durable at none");
    c.deliver(append().to(3));
    c.deliver(append_response().from(3));
    c.expect_explained(1, "entry 2 is durable at 3, not at 1 and 2");
    c.advance(millis(400));
    c.expect_explained(1, "node 2 has acknowledged entry 1 of 2: it does not respond, the last");
    c.expect_explained(1, "the disk of this node has been writing for 400 ms, entry 1 of 2");
}

#[test]
fn a_new_leader_explains_that_its_term_has_no_committed_entry() {
    let mut c = Cluster::new(3);
    c.campaign(1);
    c.lose(append());
    c.deliver_until(leader_is(1));
    c.expect_explained(1, "entry 0 is committed, and none of this term");
}

/// The former leader has every entry but the last. Entry 0 would suggest that it has lost its log.
#[test]
fn a_new_leader_does_not_state_the_last_entry_of_a_follower_that_has_not_responded() {
    let mut c = led(Cluster::new(3));
    c.cut_off(1);
    c.advance(millis(1000));
    c.elect(2);
    c.advance(millis(400));
    c.expect_explained(2, "the last entry of node 1 is unknown: it has not responded for at least");
    let silent =
        |index| Event::FollowerSilent { follower: NodeId(1), match_index: LogIndex(index) };
    assert_eq!(silent(0).to_string(), "node 1 does not respond; its last entry is unknown");
    assert_eq!(silent(7).to_string(), "node 1 does not respond; it has entry 7");
}

#[test]
fn a_follower_explains_that_it_lacks_committed_entries() {
    let mut c = led(Cluster::new(3));
    c.lose(append().to(3).entries(1));
    propose(&mut c, 1);
    c.heartbeat(1);
    c.deliver(heartbeat().to(3));
    c.expect_explained(3, "commit: entry 2 is committed; this node has 1 of them");
}

#[test]
fn a_transfer_and_a_full_budget_refuse_proposals() {
    let mut c = led(Cluster::new(3).config(|settings| {
        settings.limits.command_bytes_max = 100;
        settings.limits.unapplied_bytes_max = 400;
    }));
    c.cut_off(2);
    c.cut_off(3);
    c.propose(1, "add 1".repeat(20));
    c.propose(1, "add 1".repeat(20));
    c.expect_explained(1, "proposals are refused as busy: ");
    c.transfer(1, 2);
    c.expect_explained(1, "the leadership is being transferred to node 2");
}

/// Two of the largest commands fit.
#[test]
fn budget_is_full_when_the_largest_command_does_not_fit() {
    let mut c = led(Cluster::new(3).config(|settings| {
        settings.limits.command_bytes_max = 5;
        settings.limits.unapplied_bytes_max = 2 * (5 + Entry::COMMAND_OVERHEAD_BYTES);
    }));
    c.cut_off(2);
    c.cut_off(3);
    for is_full in [false, true] {
        c.propose(1, "add 1");
        assert_eq!(c.explain(1).to_string().contains("refused as busy"), is_full);
    }
}

#[test]
fn first_election_names_the_voters_without_a_response() {
    let mut c = Cluster::new(4).bootstrap_each_start();
    c.cut_off(3);
    c.campaign(1);
    c.deliver_all();
    c.advance(millis(600));
    c.expect_explained(1, "the first election needs every listed voter; node 3 has not");
    c.advance(millis(1));
    c.expect_explained(1, "the first election needs every listed voter; nodes 2, 3 and 4 have");
    let mut c = Cluster::new(2).bootstrap_each_start();
    c.campaign(1);
    c.deliver(pre_vote());
    c.deliver(pre_vote_response());
    assert!(!c.explain(1).to_string().contains("first election"), "{}", c.explain(1));
}

#[test]
fn learner_that_keeps_up_is_not_named() {
    let mut c = led(Cluster::new(3).spares(1));
    c.add_learner(1, 4);
    for _ in 0..2 {
        c.deliver_all();
        c.heartbeat(1);
    }
    c.deliver_all();
    assert!(!c.explain(1).to_string().contains("learner"), "{}", c.explain(1));
}

#[test]
fn unapplied_entries_wait_for_the_state_machine() {
    let mut c = led(Cluster::new(3).apply_failure(ApplyFailurePolicy::Retry));
    c.apply_by_hand(1);
    c.propose(1, "add 1");
    c.deliver_all();
    c.advance(millis(5_000));
    let read = c.read(1);
    c.deliver_all();
    c.expect_explained(
        1,
        "apply: 1 of 2 committed entries are applied: the state machine has entries up to 2 and \
         made no progress for 5.0 s",
    );
    c.expect_explained(1, "reads: 1 wait until entry 2 is applied; 1 is");
    c.fail_commands(1);
    c.complete_apply(1);
    c.expect_explained(1, "the state machine failed at entry 2, which is retried in 0 ms");
    c.clear_command_failures(1);
    c.apply_at_once(1);
    c.heartbeat(1);
    c.deliver_all();
    c.expect(read).is_read_ready();
}

#[test]
fn committed_entries_wait_for_the_own_disk() {
    let mut c = led(Cluster::new(3));
    c.disk_by_hand(1);
    propose(&mut c, 1);
    c.expect_explained(
        1,
        "1 of 2 committed entries are applied: this node's disk holds entries up",
    );
}

#[test]
fn reads_wait_for_a_quorum_or_for_the_leader() {
    let mut c = led(Cluster::new(3).follower_reads(FollowerReads::ReadIndex));
    c.cut_off(2);
    c.cut_off(3);
    c.read(1);
    c.expect_explained(1, "reads: 1 wait until a quorum confirms the leadership; no response of 2");
    c.read(2);
    c.expect_explained(2, "reads: 1 wait for the read index of the leader");
}

#[test]
fn local_and_leased_reads_wait_for_other_reasons() {
    let mut c = led(Cluster::new(3).follower_reads(FollowerReads::ReadIndex));
    c.cut_off(2);
    c.read_local(2, millis(0));
    c.expect_explained(2, "reads: 1 of the state of this node wait for the leader: ");
    let mut c = led(Cluster::new(3).leases(millis(10)));
    c.cut_off(2);
    c.cut_off(3);
    c.advance(millis(290));
    c.read_leased(1);
    c.expect_explained(1, "reads: leased reads wait as well: the lease ended ");
}

#[test]
fn voters_wait_for_those_with_a_higher_priority() {
    let mut c = led(Cluster::new(3));
    c.set_priority(1, 2, 200);
    c.expect_explained(1, "it is to lead as soon as it keeps up with the log");
    c.deliver_all();
    c.expect_explained(1, "leader: node 2 has priority 200, this one 100: it is to lead in 3.0 s");
    c.cut_off(2);
    c.advance(millis(290));
    c.heartbeat(1);
    c.deliver_all();
    c.advance(millis(290));
    c.expect_explained(1, "it is to lead as soon as it keeps up with the log");
    c.heal();
    c.set_priority(1, 3, 0);
    c.deliver_all();
    c.crash(3, Crash::LoseUnsynced);
    c.restart(3);
    c.expect_explained(3, "leader: this node has priority 0: it campaigns only on request");
}

#[test]
fn followers_need_probes_entries_or_faster_disks() {
    let mut c = led(Cluster::new(3).window(1, 1));
    c.disk_by_hand(2);
    c.propose(1, "add 1");
    c.hold(append().to(3).entries(1));
    c.propose(1, "add 2");
    c.deliver_all();
    c.expect_explained(
        1,
        "node 3 has acknowledged entry 1 of 3: entries are being sent, 1 appends",
    );
    c.drop(append().to(3).entries(1));
    c.peer_unreachable(1, 3);
    c.expect_explained(1, "node 3 has acknowledged entry 1 of 3: it is probed before entry 2");
    let mut c = led(Cluster::new(3));
    c.disk_by_hand(2);
    c.propose(1, "add 1");
    c.deliver_all();
    c.expect_explained(1, "everything is sent and it responds, but 1 appends are not acknowledged");
}

#[test]
fn a_follower_waits_for_the_store_of_the_leader() {
    let mut c = led(Cluster::new(3).config(|settings| settings.limits.tail_bytes_max = 1));
    c.crash(3, Crash::LoseUnsynced);
    propose(&mut c, 2);
    c.disk_by_hand(1);
    c.restart(3);
    c.heartbeat(1);
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.expect_explained(1, "1 of 3: the entries are being read from this node's store");
    c.fail_next_read(1);
    c.complete_fetch(1);
    c.expect_explained(1, "the store of this node did not return the entries");
}

/// Node 3 needs a snapshot of node 1.
fn needs_snapshot(c: Cluster) -> Cluster {
    let mut c = led(c.keep(0));
    c.cut_off(3);
    propose(&mut c, 3);
    c.snapshots_by_hand(1);
    c.flush(1);
    c.compact(1);
    c.expect_base(1, 4);
    c.heal();
    c.heartbeat(1);
    c.deliver_all();
    c
}

#[test]
fn the_stages_of_a_snapshot_are_explained() {
    let mut c = needs_snapshot(Cluster::new(3));
    c.expect_explained(1, "node 3 has acknowledged entry 1 of 4: it needs a snapshot, which is");
    c.fail_snapshot(1);
    c.expect_explained(1, "its snapshot failed; the next attempt is in 100 ms");
    c.advance(millis(100));
    c.heartbeat(1);
    c.deliver_all();
    c.complete_snapshot(1);
    c.deliver_until(sent(install_snapshot()));
    c.expect_explained(1, "the snapshot of entry 4 is being sent to it");
    c.disk_by_hand(3);
    c.deliver_until(handled(install_snapshot()));
    c.expect_explained(1, "it installs the snapshot of entry 4");
    c.expect_explained(3, "the log is reset to a snapshot, which is not durable yet");
    c.apply_by_hand(3);
    c.complete_all_persists(3);
    c.expect_explained(3, "the state machine is being restored to the snapshot of entry 4");
}

/// The store of node 3 is replaced by an empty one while it is down, without a new incarnation.
#[test]
fn a_follower_that_lost_entries_must_be_replaced() {
    let lost = |node, store| if node == 3 { MemLogStore::new() } else { store };
    let mut c = led(Cluster::new(3).reopening(lost).without_panic());
    propose(&mut c, 1);
    c.crash(3, Crash::LoseUnsynced);
    c.restart(3);
    c.heartbeat(1);
    c.deliver_all();
    c.complete_all_persists(3);
    c.deliver_all();
    c.expect_explained(
        1,
        "followers: node 3 has lost entries that it had acknowledged: replace it",
    );
}

#[test]
fn a_learner_that_lags_blocks_its_promotion() {
    let mut c = led(Cluster::new(3).spares(1));
    c.add_learner(1, 4);
    c.lose(append().to(4));
    c.deliver_all();
    c.expect_explained(
        1,
        "membership: learner 4 has acknowledged entry 0 of 2, it is not promoted",
    );
    c.promote_when_caught_up(1, 4);
    c.expect_explained(1, "the promotion of 4 waits until it has caught up: 0 of 10 rounds");
}

#[test]
fn a_removed_member_that_is_away_is_named() {
    let mut c = led(Cluster::new(3));
    c.cut_off(3);
    c.remove(1, 3);
    c.expect_explained(1, "the membership of entry 2 is in force, and 1 is committed: other chang");
    c.deliver_all();
    c.expect_explained(1, "membership: node 3 is removed and has not acknowledged that");
}

#[test]
fn compaction_waits_for_durable_state_or_for_a_follower() {
    let mut c = led(Cluster::new(3).keep(0));
    c.cut_off(3);
    propose(&mut c, 3);
    c.expect_explained(
        1,
        "compaction: entries after 0 are kept, 4 is applied: the state machine is",
    );
    let mut c = led(Cluster::new(3).config(|settings: &mut Settings| {
        settings.compaction.kept_entries_max = 0;
    }));
    c.cut_off(3);
    propose(&mut c, 3);
    c.flush(1);
    c.heartbeat(1);
    c.expect_explained(1, "compaction: entries after 1 are kept, 4 is applied: node 3 needs those");
    c.heal();
    c.heartbeat(1);
    c.deliver_all();
    assert!(!c.explain(1).to_string().contains("compaction"), "{}", c.explain(1));
}

#[test]
fn forwarded_proposals_wait_for_the_leader() {
    let mut c = led(Cluster::new(3).follower_proposals(FollowerProposals::Forward));
    for _ in 0..3 {
        c.propose(2, "add 1");
    }
    c.expect_explained(2, "3 proposals wait for the response of the leader");
}

#[test]
fn reads_of_the_next_round_wait_as_well() {
    let mut c = led(Cluster::new(3));
    c.cut_off(2);
    c.cut_off(3);
    c.read(1);
    c.read(1);
    c.expect_explained(1, "reads: 2 wait until a quorum confirms the leadership");
    assert!(!c.explain(1).to_string().contains("lease"), "this node has none");
}

#[test]
fn voters_that_have_confirmed_a_read_are_not_named() {
    let mut c = led(Cluster::new(5));
    (3..=5).for_each(|node| c.cut_off(node));
    c.read(1);
    c.deliver_all();
    c.expect_explained(1, "a quorum confirms the leadership; no response of 3, 4 and 5");
}

#[test]
fn the_leader_stops_sending_to_a_removed_member_after_ten_election_timeouts() {
    let mut c = led(Cluster::new(3));
    c.cut_off(3);
    c.remove(1, 3);
    c.deliver_all();
    let mut is_named_after = |heartbeats| {
        for _ in 0..heartbeats {
            c.heartbeat(1);
            c.deliver_all();
        }
        c.explain(1).to_string().contains("node 3 is removed")
    };
    assert!(is_named_after(48));
    assert!(!is_named_after(4));
}

#[test]
fn entries_to_apply_are_read_from_the_store() {
    let mut c = led(Cluster::new(3).config(|settings| {
        settings.limits.tail_bytes_max = 1;
        settings.limits.apply_bytes_max = 1;
    }));
    c.apply_by_hand(2);
    propose(&mut c, 3);
    c.disk_by_hand(2);
    c.complete_apply(2);
    c.expect_explained(2, "the entries are being read from the store");
    c.fail_next_read(2);
    c.complete_fetch(2);
    c.expect_explained(2, "the store did not return the entries; the read is repeated");
}

#[test]
fn nodes_are_silent_only_after_their_timeout() {
    let mut c = led(Cluster::new(3));
    c.cut_off(2);
    c.advance(millis(120));
    c.expect_explained(2, "nothing waits");
    c.advance(millis(1));
    c.expect_explained(2, "the last append of node 1 was 121 ms ago");
    c.propose(1, "add 1");
    assert!(!c.explain(1).to_string().contains("busy"), "{}", c.explain(1));
    c.advance(millis(179));
    assert!(!c.explain(1).to_string().contains("does not respond"), "{}", c.explain(1));
    c.advance(millis(1));
    c.expect_explained(1, "node 2 has acknowledged entry 1 of 2: it does not respond");
}

/// The disk has completed one of two writes.
#[test]
fn disk_that_continues_is_busy_since_its_last_write() {
    let mut c = led(Cluster::new(3));
    c.disk_by_hand(1);
    c.propose(1, "add 1");
    c.propose(1, "add 1");
    c.advance(millis(100));
    c.complete_persists(1, 1);
    c.advance(millis(40));
    c.expect_explained(1, "the disk of this node has been writing for 40 ms, entry 2 of 3");
    c.tick(1);
    assert_eq!(c.status(1).storage_waiting, millis(40));
}

#[test]
fn time_until_a_preferred_voter_leads_passes() {
    let mut c = led(Cluster::new(3));
    c.set_priority(1, 2, 200);
    c.deliver_all();
    for _ in 0..10 {
        c.heartbeat(1);
        c.deliver_all();
    }
    c.expect_explained(1, "it is to lead in 2.");
    c.set_priority(1, 3, 250);
    c.deliver_all();
    c.heartbeat(1);
    c.expect_explained(1, "leader: node 3 has priority 250, this one 100: it is to lead in 3.0 s");
}

#[test]
fn rounds_of_a_slow_learner_are_counted() {
    let mut c = led(Cluster::new(3).spares(1));
    c.add_learner(1, 4);
    c.advance(millis(300));
    c.deliver_all();
    c.promote_when_caught_up(1, 4);
    c.expect_explained(1, "the promotion of 4 waits until it has caught up: 0 of 10 rounds");
    c.propose(1, "add 1");
    c.advance(millis(300));
    c.deliver_all();
    c.expect_explained(1, "the promotion of 4 waits until it has caught up: 1 of 10 rounds");
    c.expect_explained(1, "the last took 300 ms");
}
