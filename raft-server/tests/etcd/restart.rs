//! What a member serves right after a crash, and after a recovery.

use raft_server::kv::client::Error;
use raft_server::kv::protocol::WatchRequest;
use raft_server::kv::state_machine::{KeyRange, Revision, StoreRefusal};
use serde_json::{Value, json};

use super::auth::enable;
use super::floors::clock;
use super::nodes::{Nodes, bytes};
use crate::process::keys::put_of;
use crate::process::poll::until_contains;

fn revision(response: &Value) -> u64 {
    response["header"]["revision"].as_str().unwrap().parse().unwrap()
}

/// The log shows no entry to be committed that the node has received last, and without a quorum nobody tells it.
#[test]
fn member_without_a_quorum_keeps_its_last_rights() {
    let mut nodes = Nodes::started(3);
    let follower = nodes.leader() % 3 + 1;
    nodes.put(1, "app/secret", "");
    let [root, _] = enable(&nodes);
    let revoke = json!({ "name": "test", "role": "app" });
    nodes.ok_as(1, &root, "auth/user/revoke", &revoke);
    let endpoint = nodes.cluster.endpoint(follower);
    let read = |nodes: &Nodes| {
        let arguments = ["get", "app/secret", "--serializable", "--endpoints", &endpoint];
        nodes.cluster.run(&arguments).stderr
    };
    until_contains(|| read(&nodes), "permission denied");
    nodes.cluster.kill_all();
    nodes.start_until_open(follower);
    let refusal = read(&nodes);
    assert!(refusal.contains("permission denied"), "{refusal}");
}

#[test]
fn first_read_and_first_watch_after_a_crash_have_all_that_the_member_had() {
    let mut nodes = Nodes::started(3);
    let follower = nodes.leader() % 3 + 1;
    // Only a store that is upgraded on the disk is read without a barrier.
    nodes.cluster.terminate(follower);
    nodes.start(follower);
    let put = |number| json!({ "request_put": { "key": bytes(&format!("k{number}")) } });
    let txn = json!({ "success": (0..128).map(put).collect::<Vec<_>>() });
    let served = (0..60).map(|_| revision(&nodes.ok(follower, "kv/txn", &txn))).max().unwrap();
    nodes.cluster.kill(follower);
    nodes.start_until_open(follower);
    let create = json!({ "create_request": { "key": bytes("k0") } });
    let watch = nodes.call(follower, "", "watch", &create);
    let (status, read) =
        nodes.post(follower, "kv/range", &json!({ "key": bytes("k0"), "serializable": true }));
    let (_, created) = watch.whole();
    // A member that takes long sends its clients to another one.
    assert!(status == 503 || revision(&read) == served, "{read}");
    assert!(
        created["error"]["grpc_code"] == 14 || revision(&created["result"]) == served,
        "{created}"
    );
}

#[test]
fn recovered_cluster_uses_no_revision_again_and_ends_the_watches_of_the_lost_one() {
    let mut nodes = Nodes::started(3);
    let survivor = nodes.leader() % 3 + 1;
    let other = survivor % 3 + 1;
    nodes.cluster.kill(survivor);
    let put = json!({ "key": bytes("a") });
    let lost = (0..3).map(|_| revision(&nodes.ok(other, "kv/put", &put))).max().unwrap();
    nodes.cluster.ids().filter(|it| *it != survivor).for_each(|node| nodes.cluster.kill(node));
    let before = clock();
    for _ in 0..2 {
        let recovered = nodes.cluster.recover(survivor, &["--apply"]);
        recovered.expect(0, &["revisions are skipped", "applied."]);
    }
    let other = nodes.cluster.recover(survivor, &["--apply", "--bump-revision", "0"]);
    other.expect(78, &["an earlier attempt skips revisions"]);
    nodes.start(survivor);
    nodes.cluster.call(async |client| {
        let written = client.put(put_of("a", "new")).await.unwrap().revision.get();
        assert!((before..clock()).contains(&written), "{written}: skipped once");
        let from = Some(Revision(lost + 1));
        let mut watch = client
            .watch(WatchRequest { from, ..WatchRequest::new(KeyRange::all()) })
            .await
            .unwrap();
        let ended = watch.next().await;
        assert!(matches!(ended, Err(Error::Refused(StoreRefusal::Compacted { .. }))), "{ended:?}");
    });
}
