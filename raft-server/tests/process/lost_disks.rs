//! Nodes that lost their disks and are started with `--bootstrap` again.

use super::cluster::Cluster;
use super::http::get_from;
use super::operations::pinned_leader;
use super::poll::until_contains;

fn until_explained(cluster: &Cluster, node: u64, text: &str) {
    until_contains(|| get_from(cluster, node, "/explain"), text);
}

/// Without the rule for the first election the two new nodes elect each other, and clients find an
/// empty store.
#[test]
fn two_wiped_nodes_of_three_do_not_begin_a_second_log() {
    let mut cluster = Cluster::started(3);
    pinned_leader(&cluster);
    cluster.write_keys([0]);
    cluster.until_settled([3]);
    cluster.kill_all();
    for node in [1, 2] {
        std::fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        cluster.start_with(node, true);
        cluster.until_logged(node, "the first leader needs the vote of every listed member");
    }
    for node in [1, 2] {
        let waits = "the first election needs every listed voter; node 3 has not responded";
        until_explained(&cluster, node, waits);
    }
    cluster.start(3);
    for node in [1, 2] {
        cluster.until_logged(node, "it neither votes nor counts");
        cluster.until_logged(node, "`raft-server recover`");
    }
    until_explained(&cluster, 3, "2 of 3 voters are needed, contact with 3 only");
    for node in cluster.ids() {
        assert!(cluster.status(node).leader.is_none(), "node {node} knows a leader");
    }

    // What the log of the wiped nodes names: the node with the data continues.
    cluster.kill_all();
    cluster.recover(3, &["--apply"]).expect(0, &["applied."]);
    cluster.start(3);
    cluster.elected();
    cluster.expect_written([0]);
}
