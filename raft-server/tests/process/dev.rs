//! `raft-server dev`, used as its output describes.

use std::net::UdpSocket;
use std::path::Path;

use rustix::process::Signal;

use super::program::{Finished, Piped, command_of, finish, program};

/// Starts a development cluster, and returns the commands that it prints.
fn start(directory: &Path) -> (Piped, Vec<String>) {
    let dev = Piped::start(program(&["dev", "--dir"]).arg(directory));
    let lines =
        std::iter::repeat_with(|| dev.line()).take_while(|line| !line.starts_with("Ctrl-C"));
    let indented = lines.filter_map(|line| line.strip_prefix("  ").map(str::to_owned));
    let commands = indented.filter(|line| !line.starts_with("node ")).collect();
    (dev, commands)
}

fn interrupt(dev: Piped) {
    dev.process.signal(Signal::INT);
    assert_eq!(dev.code(), Some(0));
}

fn run_in_shell(script: &str) -> Finished {
    finish(&mut command_of("sh", &["-ec", script]))
}

/// The printed commands work, the kill of the leader included, and a restarted cluster has the
/// data.
#[test]
fn printed_commands_work_and_the_data_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (dev, mut commands) = start(&directory.path().join("dev cluster"));
    // Not every machine has curl. The page has a test of its own.
    commands.retain(|command| !command.starts_with("curl"));
    assert!(commands.len() >= 6, "{commands:?}");
    run_in_shell(&commands.join("\n")).expect(0, &["hello"]);
    interrupt(dev);

    let (again, commands) = start(&directory.path().join("dev cluster"));
    let get = commands.iter().find(|command| command.ends_with("get greeting")).unwrap();
    run_in_shell(&format!("{}\n{get}", commands[0])).expect(0, &["hello"]);
    let administer = get.replace("get greeting", "members update 1 --priority 101");
    run_in_shell(&format!("{}\n{administer}", commands[0])).success();
    interrupt(again);
}

/// As beside another cluster with the same ports. The nodes would fail one by one.
#[test]
fn port_in_use_is_reported_before_the_nodes_start() {
    let directory = tempfile::tempdir().unwrap();
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let mut command = program(&["dev", "--nodes", "1", "--base-port", &port, "--dir"]);
    let dev = finish(command.arg(directory.path()));
    assert!(dev.code != Some(0) && dev.stderr.contains("another `raft-server dev`"), "{dev:?}");
}

/// The demo waits for a restarted node in the same way.
#[test]
fn node_that_exits_is_reported_with_the_end_of_its_log() {
    let directory = tempfile::tempdir().unwrap();
    let dev = || finish(program(&["dev", "--nodes", "1", "--exit", "--dir"]).arg(directory.path()));
    dev().success();
    std::fs::write(directory.path().join("node-1.toml"), "misspelt = 1").unwrap();
    dev().expect(1, &["node 1 has ended", "misspelt"]);
}

/// The nodes refuse `--bootstrap` then.
#[test]
fn first_run_that_was_interrupted_after_the_election_can_be_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let dev = || finish(program(&["dev", "--nodes", "1", "--exit", "--dir"]).arg(directory.path()));
    dev().success();
    let file = directory.path().join("cluster.toml");
    let recorded = std::fs::read_to_string(&file).unwrap();
    let (before, after) = recorded.split_once("bootstrapped = true").unwrap();
    std::fs::write(file, format!("{before}bootstrapped = false{after}")).unwrap();
    dev().success();
}

/// `make demo` runs these flags where there is no terminal.
#[test]
fn demo_exits_by_itself_with_success() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = program(&["dev", "--demo", "--exit", "--dir"]);
    // Those of one node, as its service sets them.
    command.env("RAFT_SERVER_DATA_DIR", directory.path().join("other"));
    command.env("RAFT_SERVER_NODE_ID", "7");
    let printed = finish(command.arg(directory.path())).success();
    assert!(printed.contains("restarts and catches up"), "{printed}");
}
