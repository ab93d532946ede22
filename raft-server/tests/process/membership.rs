//! The members of a cluster of processes change, as an operator changes them.

use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bench_kit::Process;
use bytes::Bytes;
use raft_core::NodeId;
use raft_server::kv::client::{Client, Error};
use raft_server::kv::protocol::{MemberRole, StatusReport};
use raft_server::kv::state_machine::Put;
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::cluster::{BINARY, Cluster, capture};
use super::history::{Acknowledged, History};
use super::http::get_from;
use super::operations::{until_membership, until_pinned};
use super::poll::{ended, until_blocking};
use crate::runtime::{block_on, runtime};

const WRITERS: usize = 4;

/// Runs a command of the client and returns its output.
pub(crate) fn run(cluster: &Cluster, arguments: &[&str]) -> Output {
    let mut command = Command::new(BINARY);
    command.args(arguments).env("RAFT_CLIENT", cluster.path("client.toml")).stdin(Stdio::null());
    command.output().unwrap()
}

/// As [`run`], of a command that must succeed.
pub(crate) fn succeed(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = run(cluster, arguments);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Starts a node that must refuse to run, and returns its exit code and what it prints.
fn refused(cluster: &Cluster, node: u64, flags: &[&str]) -> (Option<i32>, String) {
    let path = cluster.path("refused.log");
    let mut command = cluster.serve(node);
    let mut process = Process::start(command.args(flags).stderr(capture(&path))).unwrap();
    let status = ended(&mut process);
    (status.code(), std::fs::read_to_string(path).unwrap())
}

pub(super) fn until_logged(cluster: &Cluster, node: u64, text: &str) {
    until_blocking(
        || cluster.log(node).contains(text).then_some(()),
        || format!("node {node} does not log `{text}`: {}", cluster.log(node)),
    );
}

async fn put(client: &Client, key: &str) -> Result<(), Error> {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::from_static(b"value"));
    client.put(Put { key, value, prev_kv: false }).await.map(drop)
}

/// A node whose disk was wiped has lost its vote and the entries that it acknowledged.
#[test]
fn wiped_node_neither_votes_nor_counts_until_it_is_replaced() {
    for bootstrap in [false, true] {
        let mut cluster = Cluster::started(3);
        let runtime = runtime();
        wipe_and_replace(&mut cluster, &runtime, bootstrap);
        cluster.stop();
    }
}

#[test]
fn replaced_node_counts_once_it_is_promoted() {
    for bootstrap in [false, true] {
        let mut cluster = Cluster::started(3);
        let client = cluster.client();
        let runtime = runtime();
        let wiped = wipe_and_replace(&mut cluster, &runtime, bootstrap);
        succeed(&cluster, &["members", "promote", &wiped.to_string(), "--wait", "20"]);
        let former = runtime.block_on(cluster.leader(&client));
        let third = (1..=3).find(|node| ![former, wiped].contains(node)).unwrap();
        cluster.kill(third);
        runtime.block_on(put(&client, "after")).expect("the replaced node counts");
        cluster.start(third);
        runtime.block_on(cluster.until(&client, third, |report| report.leader.is_some()));
        cluster.stop();
    }
}

/// Wipes a follower, checks that it neither votes nor counts, and replaces it.
fn wipe_and_replace(cluster: &mut Cluster, runtime: &Runtime, bootstrap: bool) -> u64 {
    let client = cluster.client();
    let leader = runtime.block_on(cluster.leader(&client));
    runtime.block_on(until_pinned(&client));
    let (wiped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(wiped);
    std::fs::remove_dir_all(cluster.data_dir(wiped)).unwrap();
    cluster.start_with(wiped, bootstrap);
    until_logged(cluster, wiped, "it neither votes nor counts");
    let incarnation = cluster.identity(wiped).incarnation.to_string();
    let replace = ["members", "replace", &wiped.to_string(), "--incarnation", &incarnation];
    assert!(cluster.log(wiped).contains(&replace.join(" ")), "{}", cluster.log(wiped));
    let readiness = get_from(cluster, wiped, "/readyz");
    assert!(readiness.contains("refuses this node: "), "{readiness}");
    let address = cluster.ports(wiped).client.to_string();
    for command in ["status", "explain"] {
        let shown = run(cluster, &[command, "--endpoints", &address]).stdout;
        let shown = String::from_utf8_lossy(&shown);
        assert!(shown.contains(&replace.join(" ")), "{command}: {shown}");
    }

    // Without the third member there is no quorum: the wiped one does not count.
    cluster.kill(other);
    runtime.block_on(async {
        cluster.until(&client, leader, |report| report.leader.is_none()).await;
        let waits = cluster.client_with_timeout(Duration::from_millis(500));
        assert!(matches!(put(&waits, "lost").await, Err(Error::Unavailable { .. })));
    });
    cluster.start(other);
    runtime.block_on(put(&client, "before")).unwrap();

    succeed(cluster, &replace);
    wiped
}

/// The future list is in every file before a rolling restart. If it changed the membership of each node, two leaders
/// of one term could commit; if it were refused, the cluster would stop.
#[test]
fn longer_list_of_members_changes_no_membership() {
    let mut cluster = Cluster::new(5);
    for node in 1..=3 {
        cluster.list_members(node, &[1, 2, 3]);
        cluster.start(node);
    }
    block_on(cluster.leader(&cluster.client()));
    for node in 1..=3 {
        cluster.signal(node, Signal::TERM);
        assert!(cluster.ended(node).success());
        cluster.list_members(node, &[1, 2, 3, 4, 5]);
        let mut check = Command::new(BINARY);
        let checked =
            check.arg("check").arg("--config").arg(cluster.config(node)).output().unwrap();
        cluster.start_with(node, node == 1);
        block_on(cluster.until(&cluster.client(), node, |report| report.leader.is_some()));
        let checked = String::from_utf8(checked.stderr).unwrap();
        for (printed, known) in [
            (checked, "at the last start it had 1, 2, 3"),
            (cluster.log(node), "members of the cluster are 1, 2, 3"),
        ] {
            for part in ["1, 2, 3, 4, 5", known, "members add` for 4, 5"] {
                assert!(printed.contains(part), "{printed}");
            }
        }
    }
    let report = block_on(until_membership(&cluster.client(), |report| report.is_final));
    let members: Vec<_> = report.members.iter().map(|member| member.node.get()).collect();
    assert_eq!(members, [1, 2, 3]);
    cluster.stop();
}

#[test]
fn node_that_was_bootstrapped_with_another_list_ends_with_a_configuration_error() {
    let mut cluster = Cluster::new(4);
    for node in 1..=2 {
        cluster.list_members(node, &[1, 2, 3]);
        cluster.start(node);
    }
    cluster.list_members(3, &[1, 2, 3, 4]);
    let (code, printed) = refused(&cluster, 3, &["--bootstrap"]);
    assert_eq!(code, Some(78), "{printed}");
    assert!(printed.contains("bootstrapped with different lists of members"), "{printed}");
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.list_members(3, &[1, 2, 3]);
    cluster.start(3);
    block_on(cluster.until(&cluster.client(), 3, |report| report.leader.is_some()));
    cluster.stop();
}

#[test]
fn refusals_of_changes_name_what_to_do() {
    let cluster = Cluster::started(1);
    let client = cluster.client();
    block_on(async {
        cluster.leader(&client).await;
        until_pinned(&client).await;
    });
    for (arguments, parts) in [
        (&["members", "promote", "1"][..], &["node 1 is not a learner"][..]),
        (&["members", "remove", "7"], &["node 7 is not a member"]),
        (&["members", "remove", "1"], &["at least one voter"]),
        (&["members", "demote", "1", "--if-version", "90"], &["at version", "not 90"]),
        (&["members", "replace", "1", "--incarnation", "1"], &["node 1", "later one"]),
    ] {
        let output = run(&cluster, arguments);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(4), "{arguments:?}: {printed}");
        for part in parts {
            assert!(printed.contains(part), "{arguments:?}: {printed}");
        }
    }
    let output = run(&cluster, &["members", "add", "2=0.0.0.0:1/b:2"]);
    assert_eq!(output.status.code(), Some(2));
    let listed = succeed(&cluster, &["members", "list", "-o", "json"]);
    assert!(listed.contains("\"role\":\"voter\"") && listed.contains("\"version\":"), "{listed}");
}

/// Writers that stop when a test ends. Every call of theirs must succeed.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<History>>,
}

impl Writers {
    fn start(cluster: &Cluster) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let writer = |name| tokio::spawn(write(name, cluster.client(), Arc::clone(&stop)));
        let tasks = (0..WRITERS).map(writer).collect();
        Self { stop, tasks }
    }

    async fn stop(self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        let mut histories = Vec::new();
        for task in self.tasks {
            histories.push(task.await.unwrap());
        }
        History::merge(histories)
    }
}

async fn write(name: usize, client: Client, stop: Arc<AtomicBool>) -> History {
    let mut history = History::default();
    for serial in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = Bytes::from(format!("writer-{name}/{}", serial % 16));
        let value = Bytes::from(format!("{name}:{serial}"));
        let put = Put { key: key.clone(), value: value.clone(), prev_kv: false };
        let at = client.put(put).await.expect("no call fails");
        history.acknowledged.push(Acknowledged { key, value, revision: at.revision });
    }
    history
}

/// All three members are replaced one after the other, while clients write.
#[test]
fn rolling_replacement_of_all_nodes_under_load_loses_no_write() {
    let mut cluster = Cluster::new(6);
    for node in 1..=3 {
        cluster.list_members(node, &[1, 2, 3]);
        cluster.start(node);
    }
    let runtime = runtime();
    let client = cluster.client();
    let writers = runtime.block_on(async {
        cluster.leader(&client).await;
        Writers::start(&cluster)
    });
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        // The new node lists one member only, which need not be the leader.
        cluster.list_members(new, &[old, new]);
        cluster.start_with(new, false);
        until_logged(&cluster, new, "waits for a leader that admits it");
        let ports = cluster.ports(new);
        let member = format!("{new}={}/{}", ports.peer, ports.client);
        succeed(&cluster, &["members", "add", &member, "--promote", "--wait", "20"]);
        succeed(&cluster, &["members", "remove", &old.to_string()]);
        until_logged(&cluster, old, "this node is not a member of the cluster");
        cluster.signal(old, Signal::TERM);
        assert!(cluster.ended(old).success(), "{}", cluster.log(old));
    }
    let history = runtime.block_on(writers.stop());
    assert!(history.acknowledged.len() > 100, "{} writes", history.acknowledged.len());
    let report = runtime.block_on(until_membership(&client, |report| report.is_final));
    let voters = report.members.iter().filter(|member| member.role == MemberRole::Voter);
    let voters: Vec<_> = voters.map(|member| member.node).collect();
    assert_eq!(voters, [4, 5, 6].map(NodeId));
    runtime.block_on(async {
        for node in 4..=6 {
            let applied = |status: &StatusReport| status.applied_index >= report.last_index;
            cluster.until(&client, node, applied).await;
        }
    });
    cluster.stop();
    for node in 4..=6 {
        let (missing, _) = history.missing_from(&cluster.data_dir(node), cluster.identity(node));
        assert!(missing.is_empty(), "node {node} lost {} writes", missing.len());
    }
}
