//! Changes of the members with a wrong node or incarnation, which would stop the cluster.

use super::cluster::Cluster;
use super::http::get_from;
use super::membership::{run, succeed};
use super::operations::until_pinned;
use super::poll::until_blocking;
use crate::runtime::block_on;

#[test]
fn a_change_that_names_the_healthy_node_or_a_wrong_incarnation_is_refused() {
    let mut cluster = Cluster::started(3);
    let leader = block_on(async {
        until_pinned(&cluster.client()).await;
        cluster.leader(&cluster.client()).await
    });
    let (lost, healthy) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.data_dir(lost)).unwrap();
    cluster.start_with(lost, false);
    block_on(cluster.until(&cluster.client(), lost, |_| true));
    let overview = || get_from(&cluster, healthy, "/v1/overview");
    until_blocking(|| overview().contains("\"is_disconnected\":true").then_some(()), overview);

    let incarnation = cluster.identity(lost).incarnation;
    // The command may reach the wiped node first.
    let endpoints = [lost, healthy].map(|node| cluster.ports(node).client.to_string()).join(",");
    let members = |command: &str| {
        let command = format!("{command} --endpoints {endpoints}");
        let output =
            run(&cluster, &["members"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    for (command, reason) in [
        (format!("replace {healthy} --incarnation {incarnation}"), "runs as incarnation"),
        (format!("replace {lost} --incarnation {incarnation}0"), "runs as incarnation"),
        (format!("demote {healthy}"), "the cluster would stop"),
        (format!("remove {healthy}"), "the cluster would stop"),
    ] {
        let (code, message) = members(&command);
        assert!(code == Some(4) && message.contains(reason), "{command}: {code:?} {message}");
    }
    assert_eq!(members(&format!("replace {lost} --incarnation {incarnation}")).0, Some(0));
    block_on(cluster.until(&cluster.client(), lost, |status| {
        status.leader.is_some() && status.problem.is_none()
    }));
    assert_eq!(members(&format!("replace {lost} --incarnation {incarnation}0 --force")).0, Some(0));
    // That has cut the learner off. It still names the leader, and must not keep the client waiting.
    let learner = cluster.ports(lost).client.to_string();
    succeed(&cluster, &["put", "a", "1", "--endpoints", &learner, "--timeout", "9"]);
}
