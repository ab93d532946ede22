//! `watch`, `lease`, `lock` and `elect` as scripts use them.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use bench_kit::Process;
use rustix::process::Signal;

use super::cluster::{BINARY, Cluster};
use super::membership::succeed;
use super::poll::ended;
use crate::runtime::block_on;

/// The deadline of each line of output.
const TIME_MAX: Duration = Duration::from_secs(60);

/// A command that runs, and the lines of its output. It is killed when this is dropped.
struct Running(Process, Receiver<String>);

impl Running {
    fn start(cluster: &Cluster, arguments: &[&str]) -> Self {
        let mut command = Command::new(BINARY);
        command.args(arguments).env("RAFT_CLIENT", cluster.path("client.toml"));
        let mut child =
            Process::start(command.stdin(Stdio::null()).stdout(Stdio::piped())).unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        Self(child, receiver)
    }

    fn line(&self) -> String {
        self.1.recv_timeout(TIME_MAX).expect("a further line").trim_end().to_owned()
    }

    fn code(mut self) -> Option<i32> {
        ended(&mut self.0).code()
    }
}

#[test]
fn watch_shows_the_keys_of_a_lease_come_and_go() {
    let mut cluster = Cluster::started(1);
    block_on(cluster.leader(&cluster.client()));
    let granted = succeed(&cluster, &["lease", "grant", "10m", "--output", "raw"]);
    let id = granted.trim();
    succeed(&cluster, &["put", "a/1", "here", "--lease", id]);
    assert_eq!(succeed(&cluster, &["lease", "list"]).trim(), id);
    let renewed = succeed(&cluster, &["lease", "keep-alive", "--once", id]);
    assert_eq!(renewed.trim(), format!("lease {id} lasts 600 s"));

    let arguments = ["watch", "--prefix", "a/", "--revision", "1", "--prev", "--count", "2"];
    let watch = Running::start(&cluster, &arguments);
    assert_eq!(watch.line(), "2  put  a/1  here");
    succeed(&cluster, &["lease", "revoke", id]);
    assert_eq!(watch.line(), "3  del  a/1  (before: here)");
    assert_eq!(watch.code(), Some(0));
    assert_eq!(Running::start(&cluster, &["lease", "show", id]).code(), Some(4));
    cluster.stop();
}

#[test]
fn command_runs_only_while_its_lock_is_held() {
    let mut cluster = Cluster::started(1);
    block_on(cluster.leader(&cluster.client()));
    let script = "echo $RAFT_LOCK_KEY; (sleep 20; echo late) & wait";
    let holder =
        Running::start(&cluster, &["lock", "job", "--ttl", "1m", "--", "sh", "-c", script]);
    let key = holder.line();
    assert_eq!(
        Running::start(&cluster, &["lock", "job", "--wait", "1", "--", "true"]).code(),
        Some(3)
    );
    let next =
        Running::start(&cluster, &["lock", "job", "--ttl", "1m", "--", "sh", "-c", "exit 42"]);

    succeed(&cluster, &["del", &key]);
    // The pipe is closed once the shell and its child have ended.
    assert_eq!(holder.1.recv_timeout(TIME_MAX), Err(RecvTimeoutError::Disconnected));
    assert_eq!((holder.code(), next.code()), (Some(6), Some(42)));

    assert_eq!(Running::start(&cluster, &["lock", "", "--", "true"]).code(), Some(4));
    assert_eq!(Running::start(&cluster, &["lock", "job", "--", "/absent"]).code(), Some(127));

    let listener = Running::start(&cluster, &["elect", "--listen", "scheduler"]);
    assert_eq!(listener.line(), "nobody leads");
    let leader = Running::start(&cluster, &["elect", "scheduler", "here", "--ttl", "1m"]);
    assert!(leader.line().starts_with("held as scheduler/"));
    assert!(listener.line().starts_with("here leads as scheduler/"));
    leader.0.signal(Signal::TERM);
    assert_eq!(leader.code(), Some(0));
    assert_eq!(succeed(&cluster, &["lease", "list"]), "");
    assert_eq!(listener.line(), "nobody leads");
    cluster.stop();
}
