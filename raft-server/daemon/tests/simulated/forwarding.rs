//! Commands that a follower has forwarded, and whose outcome it does not learn.

use std::time::Duration;

use raft_server_protocol::commands::{DeleteRange, KeyRange};

use super::cluster::{put, with_cluster};
use super::nodes::node_ip;
use super::virtual_time::pass;

/// A leader with a full disk accepts no forwarded command, however often that is proposed again.
#[test]
fn client_is_redirected_after_the_opening_of_its_session_was_lost() {
    with_cluster(0, async |cluster, _| {
        let follower = cluster.follower();
        let [from, to] = [follower, cluster.leader()].map(node_ip);
        let client = cluster.client(1, follower);
        client.get("a".into()).await.unwrap();
        cluster.nodes.fill_disks();
        cluster.network.cut(from, to);
        let heal = async {
            pass(Duration::from_millis(800)).await;
            cluster.network.heal(from, to);
        };
        let delete = client.delete(DeleteRange { range: KeyRange::all(), prev_kv: false });
        tokio::join!(delete, heal).0.unwrap();
    });
}

/// The request would keep the store open while it pauses before its next attempt.
#[test]
fn request_ends_when_its_port_is_dropped() {
    with_cluster(0, async |cluster, _| {
        let follower = cluster.follower();
        let client = cluster.client(1, follower);
        cluster.network.cut(node_ip(follower), node_ip(cluster.leader()));
        let restart = async {
            pass(Duration::from_millis(50)).await;
            cluster.nodes.crash(follower);
            pass(Duration::from_millis(1)).await;
            cluster.nodes.start(follower).await;
        };
        let written = tokio::join!(client.put(put("a", "1")), restart).0.unwrap();
        let kv = client.get("a".into()).await.unwrap().value.unwrap();
        assert_eq!((kv.mod_revision, kv.version), (written.revision, 1), "it is applied once");
    });
}
