//! The members that a recovery leaves behind, and the clients that can reach both sides.

use std::time::Duration;

use super::cluster::Cluster;
use super::keys::put_of;
use super::operations::until_pinned;
use super::poll::PATIENCE;
use super::program::finish;
use crate::runtime::runtime;

const LEFT_BEHIND: &str = "node 1 has begun a new cluster without this one";

/// Three stopped members that all have key 0.
pub(super) fn stopped(mut cluster: Cluster) -> Cluster {
    cluster.call(async |client| until_pinned(client).await);
    cluster.write_keys([0]);
    cluster.until_settled(1..=3);
    cluster.ids().for_each(|node| assert!(cluster.terminate(node).success()));
    cluster
}

/// Node 1 goes on alone, and has key 1 too.
pub(super) fn recover_first(cluster: &mut Cluster) {
    cluster.recover(1, &["--apply"]).expect(0, &["applied."]);
    cluster.start_with(1, false);
    cluster.write_keys([1]);
}

#[track_caller]
pub(super) fn assert_exits(cluster: &mut Cluster, node: u64) {
    let count = cluster.log(node).matches(LEFT_BEHIND).count();
    cluster.start_with(node, false);
    assert_eq!(cluster.ended(node).code(), Some(78), "{}", cluster.log(node));
    assert!(cluster.log(node).matches(LEFT_BEHIND).count() > count, "{}", cluster.log(node));
}

#[test]
fn old_members_exit_also_after_a_restart_until_the_recovery_is_given_up() {
    let mut cluster = stopped(Cluster::led(3));
    recover_first(&mut cluster);
    [2, 3].into_iter().for_each(|node| assert_exits(&mut cluster, node));
    cluster.expect_written([0, 1]);

    cluster.kill(1);
    cluster.recover(2, &["--apply"]).expect(78, &["node 1 was recovered", "--force"]);
    for node in [2, 3] {
        assert_exits(&mut cluster, node);
        finish(&mut cluster.command_on(node, &["log", "mark-fixed"])).expect(0, &["serves again"]);
        cluster.start_with(node, false);
    }
    cluster.succeed(&["put", "later", "value"]);
    assert!(cluster.succeed(&["get", "key 0"]).contains('0'));
}

/// The old members never meet the recovered one here.
#[test]
fn client_that_has_used_the_recovered_cluster_refuses_the_old_one() {
    let mut cluster = stopped(Cluster::led(3));
    recover_first(&mut cluster);
    let runtime = runtime();
    let _entered = runtime.enter();
    let client = cluster.client_with_timeout(Duration::from_secs(3));
    let put =
        |client: &raft_server::kv::client::Client| runtime.block_on(client.put(put_of("a", "b")));
    super::poll::until_blocking(
        || put(&client).ok(),
        || "the recovered node does not serve".into(),
    );

    cluster.kill(1);
    [2, 3].into_iter().for_each(|node| cluster.start_with(node, false));
    put(&cluster.client_with_timeout(PATIENCE)).unwrap();
    let second = cluster.endpoint(2);
    let refusal = || runtime.block_on(client.status_of(&second)).err().map(|it| it.to_string());
    super::poll::until_true(
        || refusal().is_some_and(|it| it.contains("a recovery has replaced")),
        || format!("node 2 is not refused: {:?}", refusal()),
    );
    put(&client).unwrap_err();
}

/// The recovery lists a second member, which was not recovered.
#[test]
fn recovery_that_never_begins_keeps_no_client_from_the_old_members() {
    let mut cluster = stopped(Cluster::led(3));
    let report = cluster.path("report.json");
    std::fs::write(&report, cluster.recover(2, &["--output=json"]).printed()).unwrap();
    let report = format!("--report={}", report.display());
    let members = format!("--members={},{}", cluster.member(1), cluster.member(2));
    cluster.recover(1, &["--apply", "--force", &members, &report]).expect(0, &["applied."]);
    cluster.start_with(1, false);
    let runtime = runtime();
    let _entered = runtime.enter();
    let (client, first) = (cluster.client(), cluster.endpoint(1));
    super::poll::until_blocking(
        || runtime.block_on(client.status_of(&first)).ok(),
        || "the recovered node does not answer".into(),
    );

    cluster.kill(1);
    [2, 3].into_iter().for_each(|node| cluster.start_with(node, false));
    runtime.block_on(client.put(put_of("a", "b"))).unwrap();
}

/// An operator rehearses a recovery with a copy of a member's data, and the copy has the members in its configuration.
#[test]
fn copy_that_is_recovered_at_another_address_stops_nobody() {
    let mut cluster = stopped(Cluster::led(3));
    cluster.configure(1, "listen_peer = \"127.0.0.1:0\"\n");
    recover_first(&mut cluster);
    [2, 3].into_iter().for_each(|node| cluster.start_with(node, false));
    let (member, endpoint) = (cluster.member(2), cluster.endpoint(1));
    cluster.succeed(&["members", "add", &member, "--endpoints", &endpoint]);
    cluster.until_logged(2, "nothing is exchanged with node 1");
    cluster.succeed(&["put", "later", "value", "--endpoints", &cluster.endpoint(2)]);
    assert!(cluster.is_running(2) && cluster.is_running(3));
}
