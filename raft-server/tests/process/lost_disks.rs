//! Nodes that lost their disks while `bootstrap` is still in their configurations.

use bytes::Bytes;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::Put;

use super::cluster::Cluster;
use super::http::get_from;
use super::membership::until_logged;
use super::operations::until_pinned;
use super::poll::until_blocking;
use super::recover::{expect, recover};
use crate::runtime::runtime;

fn until_explained(cluster: &Cluster, node: u64, text: &str) {
    until_blocking(
        || get_from(cluster, node, "/explain").contains(text).then_some(()),
        || {
            format!(
                "node {node} does not explain `{text}`: {}",
                get_from(cluster, node, "/explain")
            )
        },
    );
}

async fn write(client: &Client) {
    let put = Put { key: "key".into(), value: "kept".into(), prev_kv: false };
    client.put(put).await.unwrap();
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
        write(&client).await;
        let last = client.membership().await.unwrap().last_index;
        cluster.until(&client, 3, |report| report.applied_index >= last).await;
    });
    for node in cluster.ids() {
        cluster.kill(node);
    }
    for node in [1, 2] {
        std::fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        cluster.start_with(node, true);
        until_logged(&cluster, node, "the first leader needs the vote of every listed member");
    }
    for node in [1, 2] {
        let waits = "the first election needs every listed voter; node 3 has not responded";
        until_explained(&cluster, node, waits);
    }
    cluster.start(3);
    for node in [1, 2] {
        until_logged(&cluster, node, "it neither votes nor counts");
        until_logged(&cluster, node, "`raft-server recover`");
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
    for node in cluster.ids() {
        cluster.kill(node);
    }
    expect(&recover(&cluster, 3, &["--apply"]), 0, &["applied."]);
    cluster.start(3);
    runtime.block_on(async {
        cluster.leader(&client).await;
        let read = client.get(Bytes::from_static(b"key")).await.unwrap();
        assert!(read.value.is_some(), "the acknowledged write is lost");
    });
}
