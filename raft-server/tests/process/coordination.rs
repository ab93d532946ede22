//! `watch`, `lease`, `lock` and `elect` as scripts use them.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::cluster::{BINARY, Cluster};
use super::membership::succeed;
use super::poll::ended;
use crate::runtime::block_on;

/// A command is killed after this time, so that a test does not wait for a line that never comes.
const TIME_MAX: Duration = Duration::from_secs(60);

/// A command that runs. It is killed when this is dropped.
struct Running(Child, BufReader<ChildStdout>, mpsc::Sender<()>);

impl Running {
    fn start(cluster: &Cluster, arguments: &[&str]) -> Self {
        let mut command = Command::new(BINARY);
        command.args(arguments).env("RAFT_CLIENT", cluster.path("client.toml"));
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let ((dropped, is_dropped), process) = (mpsc::channel(), Pid::from_child(&child));
        std::thread::spawn(move || {
            if is_dropped.recv_timeout(TIME_MAX).is_err() {
                let _ = kill_process(process, Signal::KILL);
            }
        });
        Self(child, stdout, dropped)
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.1.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn code(mut self) -> Option<i32> {
        ended(&mut self.0).code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.2.send(());
        let _ = self.0.kill();
        let _ = self.0.wait();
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
    let mut watch = Running::start(&cluster, &arguments);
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
    let mut holder =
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
    let mut rest = String::new();
    holder.1.read_to_string(&mut rest).unwrap();
    assert_eq!((rest.as_str(), holder.code(), next.code()), ("", Some(6), Some(42)));

    assert_eq!(Running::start(&cluster, &["lock", "", "--", "true"]).code(), Some(4));
    assert_eq!(Running::start(&cluster, &["lock", "job", "--", "/absent"]).code(), Some(127));

    let mut listener = Running::start(&cluster, &["elect", "--listen", "scheduler"]);
    assert_eq!(listener.line(), "nobody leads");
    let mut leader = Running::start(&cluster, &["elect", "scheduler", "here", "--ttl", "1m"]);
    assert!(leader.line().starts_with("held as scheduler/"));
    assert!(listener.line().starts_with("here leads as scheduler/"));
    kill_process(Pid::from_child(&leader.0), Signal::TERM).unwrap();
    assert_eq!(leader.code(), Some(0));
    assert_eq!(succeed(&cluster, &["lease", "list"]), "");
    assert_eq!(listener.line(), "nobody leads");
    cluster.stop();
}
