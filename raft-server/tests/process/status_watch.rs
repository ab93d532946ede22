//! `status --watch` while nodes come and go.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use bench_kit::Process;
use serde_json::Value;

use super::cluster::Cluster;
use super::operations::pinned_leader;
use super::poll::{ended, until_blocking};
use super::program::Running;

/// Waits until the last document has these nodes; `None` for one that does not respond.
#[track_caller]
fn until_shown(watch: &Running, expected: &[Option<u64>]) {
    let shown = || {
        let printed = watch.stdout();
        let line = printed.rsplit_once('\n')?.0.lines().last()?;
        let nodes: Vec<Value> = serde_json::from_str(line).unwrap();
        Some(nodes.iter().map(|node| node["node"].as_u64()).collect::<Vec<_>>())
    };
    until_blocking(
        || shown().filter(|shown| shown == expected),
        || format!("{:?} is shown, not {expected:?}: {}", shown(), watch.stderr()),
    );
}

/// The client file names one node, and that one fails.
#[test]
fn watch_follows_the_members_and_outlasts_the_cluster() {
    let mut cluster = Cluster::started(3);
    pinned_leader(&cluster);
    let path = cluster.path("client.toml");
    let all = std::fs::read_to_string(&path).unwrap();
    let (_, certificates) = all.split_once('\n').unwrap();
    let first = format!("endpoints = [\"{}\"]\n{certificates}", cluster.ports(1).client);
    std::fs::write(&path, first).unwrap();
    let watch = cluster.run_beside("status --watch 100ms -o json");
    until_shown(&watch, &[Some(1), Some(2), Some(3)]);
    cluster.succeed(&["members", "remove", "3"]);
    until_shown(&watch, &[Some(1), Some(2)]);
    cluster.kill(1);
    cluster.kill(2);
    until_shown(&watch, &[None, None]);
    cluster.start(2);
    until_shown(&watch, &[None, Some(2)]);
    watch.interrupt();
    watch.finish().success();
}

/// As with `| head`.
#[test]
fn watch_appends_plain_text_to_a_pipe_until_that_is_closed() {
    let cluster = Cluster::started(1);
    let mut command = cluster.command(&["status", "--watch", "100ms"]);
    let mut process = Process::start(command.stdout(Stdio::piped())).unwrap();
    let lines = BufReader::new(process.stdout.take().unwrap()).lines().take(8);
    let text = lines.collect::<Result<Vec<_>, _>>().unwrap().join("\n");
    assert!(ended(&mut process).success());
    assert_eq!(text.matches("ENDPOINT").count(), 2, "{text}");
    assert!(!text.contains('\x1b'), "{text}");
}
