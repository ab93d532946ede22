//! The shutdown of a node, and its next start.

use bytes::Bytes;
use raft_core::NodeId;
use rustix::process::Signal;

use super::cluster::Cluster;
use super::keys::put_of;
use super::operations::{prevent_elections, transfer};
use super::poll::until_equal;
use crate::runtime::block_on;

/// A restart by an operator: exit code 0, all data kept, the other nodes continue.
#[test]
fn sigterm_shuts_a_leader_down_in_order_and_the_others_continue() {
    // The transfer may take a fifth of this time.
    let mut cluster = Cluster::started_with(3, "shutdown_grace = \"20s\"\n");
    prevent_elections(&cluster);
    block_on(async {
        let client = cluster.client();
        let written = client.put(put_of("key", "before")).await.unwrap().revision;
        // Until it has the write, node 1 may name an earlier leader.
        cluster.until(&client, 1, |report| report.revision >= Some(written)).await;
        let leader = cluster.leader(&client).await;
        assert_eq!(cluster.terminate(leader).code(), Some(0), "{}", cluster.log(leader));
        assert!(cluster.log(leader).contains("leadership transferred"), "{}", cluster.log(leader));
        client.put(put_of("key", "after")).await.unwrap();
        cluster.start(leader);
        let report = cluster.until(&client, leader, |report| report.leader.is_some()).await;
        assert_eq!(report.node.get(), leader);
        let read = client.get(Bytes::from_static(b"key")).await.unwrap();
        assert_eq!(read.value.unwrap().value, "after");
    });
    // A leader may wait for an election timeout if its successor stops too.
    until_equal(|| cluster.run(&["settings", "reset", "election_timeout"]).code, &Some(0));
    cluster.stop();
}

/// A transfer to a voter that does not respond is pending for an election timeout, which is longer than `shutdown_grace` here.
#[test]
fn request_that_waits_for_a_lost_quorum_does_not_fail_a_shutdown() {
    // The time for pending requests follows from the node's own setting.
    let patient = "shutdown_grace = \"8s\"\nelection_timeout = \"30s\"\n";
    let mut cluster =
        Cluster::started_with_each(3, |node| if node == 2 { patient } else { "" }.into());
    prevent_elections(&cluster);
    until_equal(|| cluster.run(&["settings", "set", "election_timeout=30s"]).code, &Some(0));
    block_on(transfer(&cluster.client(), Some(NodeId(2))));
    [1, 3].into_iter().for_each(|node| cluster.signal(node, Signal::STOP));
    assert_eq!(cluster.terminate(2).code(), Some(0), "{}", cluster.log(2));
}

/// The steps of a shutdown wait for at most a part of `shutdown_grace`. Here that is longer than the test waits.
#[test]
fn nodes_that_are_stopped_together_do_not_wait_for_each_other() {
    let mut cluster = Cluster::led_with(3, "shutdown_grace = \"1h\"\n");
    cluster.stop();
}
