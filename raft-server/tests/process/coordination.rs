//! `watch`, `lease`, `lock` and `elect` as scripts use them.

use rustix::process::Signal;

use super::cluster::Cluster;
use super::program::Piped;

fn start(cluster: &Cluster, arguments: &[&str]) -> Piped {
    Piped::start(&mut cluster.command(arguments))
}

#[test]
fn watch_shows_the_keys_of_a_lease_come_and_go() {
    let mut cluster = Cluster::led(1);
    let granted = cluster.succeed(&["lease", "grant", "10m", "--output", "raw"]);
    let id = granted.trim();
    cluster.succeed(&["put", "a/1", "here", "--lease", id]);
    assert_eq!(cluster.succeed(&["lease", "list"]).trim(), id);
    let renewed = cluster.succeed(&["lease", "keep-alive", "--once", id]);
    assert_eq!(renewed.trim(), format!("lease {id} lasts 600 s"));

    let arguments = ["watch", "--prefix", "a/", "--revision", "1", "--prev", "--count", "2"];
    let watch = start(&cluster, &arguments);
    assert_eq!(watch.line(), "2  put  a/1  here");
    cluster.succeed(&["lease", "revoke", id]);
    assert_eq!(watch.line(), "3  del  a/1  (before: here)");
    assert_eq!(watch.code(), Some(0));
    cluster.run(&["lease", "show", id]).expect(4, &[]);
    cluster.stop();
}

#[test]
fn command_runs_only_while_its_lock_is_held() {
    let mut cluster = Cluster::led(1);
    let script = "echo $RAFT_LOCK_KEY; (sleep 20; echo late) & wait";
    let holder = start(&cluster, &["lock", "job", "--ttl", "1m", "--", "sh", "-c", script]);
    let key = holder.line();
    cluster.run(&["lock", "job", "--wait", "1", "--", "true"]).expect(3, &[]);
    let next = start(&cluster, &["lock", "job", "--ttl", "1m", "--", "sh", "-c", "exit 42"]);

    cluster.succeed(&["del", &key]);
    // The pipe is closed once the shell and its child have ended.
    holder.expect_no_further_line();
    assert_eq!((holder.code(), next.code()), (Some(6), Some(42)));

    cluster.run(&["lock", "", "--", "true"]).expect(4, &[]);
    cluster.run(&["lock", "job", "--", "/absent"]).expect(127, &[]);

    let listener = start(&cluster, &["elect", "--listen", "scheduler"]);
    assert_eq!(listener.line(), "nobody leads");
    let leader = start(&cluster, &["elect", "scheduler", "here", "--ttl", "1m"]);
    assert!(leader.line().starts_with("held as scheduler/"));
    assert!(listener.line().starts_with("here leads as scheduler/"));
    leader.process.signal(Signal::TERM);
    assert_eq!(leader.code(), Some(0));
    assert_eq!(cluster.succeed(&["lease", "list"]), "");
    assert_eq!(listener.line(), "nobody leads");
    cluster.stop();
}
