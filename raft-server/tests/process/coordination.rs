//! `watch`, `lease`, `lock` and `elect` as scripts use them.

use rustix::process::{Pid, Signal, kill_process};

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

/// Prints the id of the guard once a child in the command's group and a daemon run. All have the same standard output.
#[cfg(target_os = "linux")]
const WITH_CHILDREN: &str =
    r#"(sleep 20; echo child) & setsid sh -c "echo $PPID; sleep 20; echo daemon" & wait"#;

/// The kernel kills a process when memory is short, and a supervisor after a timeout.
#[cfg(target_os = "linux")]
#[test]
fn command_and_its_children_end_with_a_holder_that_is_killed() {
    let cluster = Cluster::led(1);
    for verb in [&["lock", "job"][..], &["elect", "scheduler", "here"]] {
        let holder = start(&cluster, &[verb, &["--", "sh", "-c", WITH_CHILDREN]].concat());
        holder.line();
        holder.process.signal(Signal::KILL);
        holder.expect_no_further_line();
    }
}

#[cfg(target_os = "linux")]
#[test]
fn command_ends_with_its_guard() {
    let cluster = Cluster::led(1);
    let kill = |id: String| kill_process(Pid::from_raw(id.parse().unwrap()).unwrap(), Signal::KILL);
    let holder = start(&cluster, &["lock", "a", "--", "sh", "-c", WITH_CHILDREN]);
    kill(holder.line()).unwrap();
    holder.expect_no_further_line();
    assert_eq!(holder.code(), Some(137));

    // Neither of the two gets to act.
    let holder = start(&cluster, &["lock", "b", "--", "sh", "-c", "echo $PPID; exec sleep 600"]);
    let guard = holder.line();
    holder.process.signal(Signal::STOP);
    kill(guard).unwrap();
    holder.process.signal(Signal::KILL);
    holder.expect_no_further_line();
}

#[cfg(target_os = "linux")]
#[test]
fn command_gets_the_signals_of_its_holder_and_leaves_only_daemons_behind() {
    let cluster = Cluster::led(1);
    let script = r#"trap 'exit 7' TERM; timeout 30 sh -c 'sleep 20; echo child' &
        setsid timeout 60 sh -c 'echo started; until [ -e "$0" ]; do sleep 0.1; done; echo daemon' "$0" & wait"#;
    let file = cluster.path("released");
    let holder = start(&cluster, &["lock", "a", "--", "sh", "-c", script, file.to_str().unwrap()]);
    assert_eq!(holder.line(), "started");
    holder.process.signal(Signal::TERM);
    cluster.succeed(&["lock", "a", "--", "touch", file.to_str().unwrap()]);
    assert_eq!(holder.line(), "daemon");
    holder.expect_no_further_line();
    assert_eq!(holder.code(), Some(7));
}
