//! The program, as three processes.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use raft_server::BoxError;

use crate::nodes::{WAIT_MAX, free_addresses};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sqlite-example");

/// A node, which is killed when this is dropped.
struct Process {
    child: bench_kit::Process,
    responses: Receiver<String>,
    changes: Receiver<String>,
}

impl Process {
    fn start(root: &Path, node: usize, arguments: &[String]) -> Result<Self, BoxError> {
        let mut command = Command::new(PROGRAM);
        command.arg(root).arg(node.to_string()).args(arguments);
        let mut child =
            bench_kit::Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = BufReader::new(child.stdout.take().ok_or("no output")?);
        let ((response, responses), (change, changes)) = (channel(), channel());
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                let _ = if line.starts_with("change") { &change } else { &response }.send(line);
            }
        });
        Ok(Self { child, responses, changes })
    }

    /// Repeats a statement until it succeeds: the outcome of one may be unknown when a leader fails.
    fn run(&mut self, sql: &str) -> Result<String, BoxError> {
        let began = Instant::now();
        loop {
            writeln!(self.child.stdin.as_mut().ok_or("no input")?, "{sql}")?;
            let response = self.responses.recv_timeout(WAIT_MAX)?;
            if response.starts_with("ok") {
                return Ok(response);
            }
            assert!(began.elapsed() < WAIT_MAX, "{sql}: {response}");
        }
    }

    fn wait_for_change(&self, text: &str) -> Result<(), BoxError> {
        while !self.changes.recv_timeout(WAIT_MAX)?.contains(text) {}
        Ok(())
    }
}

#[test]
fn rows_the_clock_and_the_changes_outlive_a_killed_leader() -> Result<(), BoxError> {
    let root = tempfile::tempdir()?;
    assert!(Command::new(PROGRAM).arg(root.path()).status()?.success());
    let addresses = free_addresses::<3>().map(|address| address.to_string());
    let first = [&addresses[..], &["create".to_owned()]].concat();
    let create = |node| Process::start(root.path(), node, &first);
    let mut nodes = vec![create(1)?, create(2)?, create(3)?];
    nodes[0].run("CREATE TABLE IF NOT EXISTS t (a PRIMARY KEY)")?;
    nodes[1].run("REPLACE INTO t VALUES (1)")?;
    assert_eq!(nodes[2].run("SELECT a FROM t")?, "ok [Integer(1)]");
    nodes[2].wait_for_change("REPLACE INTO t VALUES (1)")?;

    let leader = nodes[0].run("SELECT node FROM clock")?;
    let leader: usize = leader.trim_matches(|char: char| !char.is_ascii_digit()).parse()?;
    drop(nodes.remove(leader - 1));
    nodes[0].run("REPLACE INTO t VALUES (2)")?;
    nodes[1].wait_for_change("REPLACE INTO t VALUES (2)")?;
    // The overflow is an error until another node has written the clock.
    nodes[1]
        .run(&format!("SELECT abs((node != {leader}) - 9223372036854775807 - 1) FROM clock"))?;

    let mut restarted = Process::start(root.path(), leader, &addresses)?;
    assert_eq!(restarted.run("SELECT a FROM t")?, "ok [Integer(1)][Integer(2)]");
    assert!(restarted.child.wait(WAIT_MAX).ok_or("it does not end with its input")?.success());
    Ok(())
}
