//! `may-stop`, and what `status` and the probes say while a voter is down.

use super::cluster::Cluster;
use super::http::get_from;
use super::poll::until_contains;
use super::program::finish;

#[test]
fn next_member_may_be_stopped_only_when_the_last_one_is_back() {
    let mut cluster = Cluster::led(3);
    let leader = cluster.elected();
    let (down, follower) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let (next, only) = (follower.to_string(), cluster.endpoint(follower));
    cluster.run(&["may-stop", &next, "--wait", "60"]).expect(0, &["yes, "]);
    finish(&mut cluster.command_on(follower, &["may-stop", "--wait", "60"])).expect(0, &["yes, "]);
    until_contains(|| get_from(&cluster, follower, "/v1/may-stop"), "HTTP/1.1 200");

    cluster.kill(down);
    assert!(!get_from(&cluster, follower, "/v1/may-stop").contains("HTTP/1.1 200"));
    let problem = || cluster.status(follower).problem.unwrap_or_default();
    until_contains(problem, &format!("node {down}"));
    until_contains(|| get_from(&cluster, follower, "/readyz"), "HTTP/1.1 200");
    until_contains(|| get_from(&cluster, leader, &format!("/v1/may-stop/{next}")), "HTTP/1.1 409");
    cluster
        .run(&["may-stop", &next, "--endpoints", &only, "-o", "json"])
        .expect(3, &[r#""answer":"no""#]);
    cluster.run(&["may-stop", "9", "--endpoints", &only]).expect(4, &["cannot tell"]);

    cluster.start(down);
    cluster.run(&["may-stop", &next, "--wait", "60"]).expect(0, &["yes, "]);
    cluster.until_status(follower, |it| it.problem.is_none());
    cluster.kill_all();
    cluster.run(&["may-stop", &next, "--timeout", "1"]).expect(4, &["cannot tell"]);
}
