//! Nodes that lost their disks while `bootstrap` is still in their configurations.

use super::cluster::Cluster;
use super::http::get_from;
use super::keys::{expect_written, write_keys};
use super::operations::until_pinned;
use super::poll::until_contains;
use crate::runtime::runtime;

fn until_explained(cluster: &Cluster, node: u64, text: &str) {
    until_contains(|| get_from(cluster, node, "/explain"), text);
}

/// Without the rule for the first election the two new nodes elect each other, and clients find an
/// empty store.
#[test]
fn two_wiped_nodes_of_three_do_not_begin_a_second_log() {
    let mut cluster = Cluster::started(3);
    let (runtime, client) = (runtime(), cluster.client());
    runtime.block_on(async {
        cluster.leader(&client).await;
        until_pinned(&client).await;
        write_keys(&client, [0]).await;
        cluster.settle(&client, [3]).await;
    });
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
        let is_without_leader = |status: &raft_server::kv::protocol::StatusReport| {
            assert!(status.leader.is_none(), "node {node} knows a leader");
            true
        };
        runtime.block_on(cluster.until(&client, node, is_without_leader));
    }

    // What the log of the wiped nodes names: the node with the data continues.
    cluster.kill_all();
    cluster.recover(3, &["--apply"]).expect(0, &["applied."]);
    cluster.start(3);
    runtime.block_on(async {
        cluster.leader(&client).await;
        expect_written(&client, [0]).await;
    });
}
