//! The members of a cluster of processes change, as an operator changes them.

use std::time::Duration;

use raft_core::NodeId;
use raft_server::kv::client::Error;
use raft_server::kv::protocol::{MemberRole, StatusReport};

use super::cluster::Cluster;
use super::http::get_from;
use super::keys::put_of;
use super::operations::{pinned_leader, until_membership};
use super::poll::{PATIENCE, until, until_contains};
use super::program::finish;
use super::writers::Writers;
use crate::runtime::{block_on, runtime};

const WRITERS: usize = 4;

/// A node whose disk was wiped has lost its vote and the entries that it acknowledged.
#[test]
fn wiped_node_neither_votes_nor_counts_until_it_is_replaced() {
    for bootstrap in [false, true] {
        let mut cluster = Cluster::started(3);
        wipe_and_replace(&mut cluster, bootstrap);
        cluster.stop();
    }
}

#[test]
fn replaced_node_counts_once_it_is_promoted() {
    for bootstrap in [false, true] {
        let mut cluster = Cluster::started(3);
        let wiped = wipe_and_replace(&mut cluster, bootstrap);
        cluster.succeed(&["members", "promote", &wiped.to_string(), "--wait", "20"]);
        let former = cluster.elected();
        let third = (1..=3).find(|node| ![former, wiped].contains(node)).unwrap();
        cluster.kill(third);
        cluster
            .call(async |client| client.put(put_of("after", "value")).await)
            .expect("the replaced node counts");
        cluster.start(third);
        cluster.until_status(third, |report| report.leader.is_some());
        cluster.stop();
    }
}

/// Wipes a follower, checks that it neither votes nor counts, and replaces it.
fn wipe_and_replace(cluster: &mut Cluster, bootstrap: bool) -> u64 {
    let leader = pinned_leader(cluster);
    let (wiped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wipe(wiped, bootstrap);
    cluster.until_logged(wiped, "it neither votes nor counts");
    let incarnation = cluster.identity(wiped).incarnation.to_string();
    let replace = ["members", "replace", &wiped.to_string(), "--incarnation", &incarnation];
    cluster.until_logged(wiped, &replace.join(" "));
    until_contains(|| get_from(cluster, wiped, "/readyz"), "refuses this node: ");
    let address = cluster.endpoint(wiped);
    for command in ["status", "explain"] {
        let shown = || cluster.run(&[command, "--endpoints", &address]).stdout;
        until_contains(shown, &replace.join(" "));
    }

    // Without the third member there is no quorum: the wiped one does not count.
    cluster.kill(other);
    cluster.until_status(leader, |report| report.leader.is_none());
    block_on(async {
        let waits = cluster.client_with_timeout(Duration::from_millis(500));
        // The outcome of an attempt is unknown if the response comes after its time.
        let is_refused = async || {
            let error = waits.put(put_of("lost", "value")).await.unwrap_err();
            matches!(error, Error::Unavailable { .. }).then_some(())
        };
        until(is_refused, || "the write is not refused".to_owned()).await;
    });
    cluster.start(other);
    cluster.call(async |client| client.put(put_of("before", "value")).await).unwrap();

    cluster.succeed(&replace);
    wiped
}

/// The future list is in every file before a rolling restart. If it changed the membership of each node, two leaders
/// of one term could commit; if it were refused, the cluster would stop.
#[test]
fn longer_list_of_members_changes_no_membership() {
    let mut cluster = Cluster::three_started_of(5);
    cluster.elected();
    for node in 1..=3 {
        assert!(cluster.terminate(node).success());
        cluster.list_members(node, &[1, 2, 3, 4, 5]);
        let checked = cluster.check(node, &[]).stderr;
        cluster.start(node);
        cluster.until_status(node, |report| report.leader.is_some());
        for (printed, known) in [
            (checked, "at the last start it had 1, 2, 3"),
            (cluster.log(node), "members of the cluster are 1, 2, 3"),
        ] {
            for part in ["1, 2, 3, 4, 5", known, "members add` for 4, 5"] {
                assert!(printed.contains(part), "{printed}");
            }
        }
    }
    let report = block_on(until_membership(&cluster.client(), |report| report.is_final));
    let members: Vec<_> = report.members.iter().map(|member| member.node.get()).collect();
    assert_eq!(members, [1, 2, 3]);
    cluster.stop();
}

#[test]
fn node_that_was_bootstrapped_with_another_list_ends_with_a_configuration_error() {
    let mut cluster = Cluster::new(4);
    for node in 1..=2 {
        cluster.list_members(node, &[1, 2, 3]);
        cluster.start(node);
    }
    cluster.list_members(3, &[1, 2, 3, 4]);
    finish(cluster.serve(3).arg("--bootstrap"))
        .expect_error(78, &["bootstrapped with different lists of members"]);
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.list_members(3, &[1, 2, 3]);
    cluster.start(3);
    cluster.until_status(3, |report| report.leader.is_some());
    cluster.stop();
}

#[test]
fn refusals_of_changes_name_what_to_do() {
    let cluster = Cluster::started(1);
    pinned_leader(&cluster);
    for (arguments, parts) in [
        (&["members", "promote", "1"][..], &["node 1 is not a learner"][..]),
        (&["members", "remove", "7"], &["node 7 is not a member"]),
        (&["members", "remove", "1"], &["at least one voter"]),
        (&["members", "demote", "1", "--if-version", "90"], &["at version", "not 90"]),
        (&["members", "replace", "1", "--incarnation", "1"], &["node 1", "later one"]),
    ] {
        cluster.run(arguments).expect_error(4, parts);
    }
    cluster.run(&["members", "add", "2=0.0.0.0:1/b:2"]).expect(2, &[]);
    let listed = cluster.succeed(&["members", "list", "-o", "json"]);
    assert!(listed.contains("\"role\":\"voter\"") && listed.contains("\"version\":"), "{listed}");
}

/// All three members are replaced one after the other, while clients write.
#[test]
fn rolling_replacement_of_all_nodes_under_load_loses_no_write() {
    let mut cluster = Cluster::three_started_of(6);
    let runtime = runtime();
    cluster.elected();
    let writers = runtime.block_on(async { Writers::start(&cluster, WRITERS) });
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        // The new node lists one member only, which need not be the leader.
        cluster.list_members(new, &[old, new]);
        cluster.start_with(new, false);
        cluster.until_logged(new, "waits for a leader that admits it");
        let member = cluster.member(new);
        cluster.succeed(&["members", "add", &member, "--promote", "--wait", "20"]);
        cluster.succeed(&["members", "remove", &old.to_string()]);
        cluster.until_logged(old, "this node is not a member of the cluster");
        assert!(cluster.terminate(old).success(), "{}", cluster.log(old));
    }
    let has_enough = |status: &StatusReport| status.revision.is_some_and(|it| it.get() > 100);
    cluster.until_status(6, has_enough);
    let history = runtime.block_on(writers.stop());
    assert_eq!((history.unknown, history.refused), (0, 0), "no call fails");
    assert!(history.acknowledged.len() > 100, "{} writes", history.acknowledged.len());
    // A client with all endpoints would dial the three stopped nodes first.
    let client = cluster.client_of(vec![cluster.endpoint(6)], PATIENCE);
    let report = block_on(until_membership(&client, |report| report.is_final));
    let voters = report.members.iter().filter(|member| member.role == MemberRole::Voter);
    let voters: Vec<_> = voters.map(|member| member.node).collect();
    assert_eq!(voters, [4, 5, 6].map(NodeId));
    for node in 4..=6 {
        cluster.until_status(node, |status| status.applied_index >= report.last_index);
    }
    cluster.stop();
    for node in 4..=6 {
        let (missing, _) = history.missing_from(&cluster.data_dir(node), cluster.identity(node));
        assert!(missing.is_empty(), "node {node} lost {} writes", missing.len());
    }
}
