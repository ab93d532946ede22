//! Changes of the members with a wrong node or incarnation, which would stop the cluster.

use super::cluster::Cluster;
use super::http::get_from;
use super::operations::pinned_leader;
use super::poll::until_contains;

#[test]
fn a_change_that_names_the_healthy_node_or_a_wrong_incarnation_is_refused() {
    let mut cluster = Cluster::started(3);
    let leader = pinned_leader(&cluster);
    let (lost, healthy) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wipe(lost, false);
    cluster.status(lost);
    let overview = || get_from(&cluster, healthy, "/v1/overview");
    until_contains(overview, "\"is_disconnected\":true");

    let incarnation = cluster.identity(lost).incarnation;
    // The command may reach the wiped node first.
    let endpoints = [lost, healthy].map(|node| cluster.endpoint(node)).join(",");
    let members = |command: &str| {
        cluster.run_beside(&format!("members {command} --endpoints {endpoints}")).finish()
    };
    for (command, reason) in [
        (format!("replace {healthy} --incarnation {incarnation}"), "runs as incarnation"),
        (format!("replace {lost} --incarnation {incarnation}0"), "runs as incarnation"),
        (format!("demote {healthy}"), "the cluster would stop"),
        (format!("remove {healthy}"), "the cluster would stop"),
    ] {
        members(&command).expect_error(4, &[reason]);
    }
    members(&format!("replace {lost} --incarnation {incarnation}")).success();
    cluster.until_status(lost, |status| status.leader.is_some() && status.problem.is_none());
    members(&format!("replace {lost} --incarnation {incarnation}0 --force")).success();
    // That has cut the learner off. It still names the leader, and must not keep the client waiting.
    let learner = cluster.endpoint(lost);
    cluster.succeed(&["put", "a", "1", "--endpoints", &learner, "--timeout", "9"]);
}
