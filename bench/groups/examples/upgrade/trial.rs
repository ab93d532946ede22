//! The steps of the trial, and its processes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use raft_core::{ClusterId, NodeId};
use raft_server_protocol::certificates::write_cluster;

use crate::host::{Line, NODES, Write};

/// Longer than a host waits by itself, so that it can say what it has waited for.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(90);

/// Dropping it kills the process.
struct Host {
    process: Child,
    responses: Receiver<Vec<Vec<u64>>>,
}

pub(crate) fn run(released: &Path) -> anyhow::Result<()> {
    let (directory, current) = (tempfile::tempdir()?, std::env::current_exe()?);
    write_cluster(directory.path(), ClusterId(1), NODES.map(|it| NodeId(it.into())))?;
    let (acknowledge, acknowledged) = mpsc::channel();
    let start = |program, node, mode| {
        Host::start(program, directory.path(), node, mode, acknowledge.clone())
    };
    let (mut hosts, mut writes) = (BTreeMap::new(), Vec::new());
    for node in NODES {
        hosts.insert(node, start(released, node, "create")?);
    }
    let upgrade = ("is upgraded", &*current, "reversible");
    let rollback = ("is rolled back", released, "reversible");
    let last = ("is upgraded for good", &*current, "final");
    for (node, (step, program, mode)) in
        [upgrade, rollback, last].into_iter().flat_map(|step| NODES.map(|it| (it, step)))
    {
        ask_each(&mut hosts, &["write", "sleep"])?;
        hosts.remove(&node);
        let killed = Instant::now();
        ask_each(&mut hosts, &["write"])?;
        let pause = killed.elapsed();
        // The host then needs entries for some groups, snapshots for others, and nothing for the rest.
        ask_each(&mut hosts, &["compact", "sleep"])?;
        hosts.insert(node, start(program, node, mode)?);
        ask_each(&mut hosts, &["sleep", "write"])?;
        writes.extend(acknowledged.try_iter());
        for (node, host) in &mut hosts {
            let lists = host.ask("read")?;
            let lost = writes.iter().find(|it| lists[it.group].get(it.place) != Some(&it.number));
            ensure!(lost.is_none(), "host {node} lacks the acknowledged {lost:?}");
        }
        let count = writes.len();
        println!(
            "host {node} {step}: the others wrote again after {pause:.1?}, and each host has all {count} writes"
        );
    }
    ask_each(&mut hosts, &["sleep"])
}

fn ask_each(hosts: &mut BTreeMap<u16, Host>, requests: &[&str]) -> anyhow::Result<()> {
    for request in requests {
        for (node, host) in &mut *hosts {
            host.ask(request).with_context(|| format!("host {node}"))?;
        }
    }
    Ok(())
}

impl Host {
    fn start(
        program: &Path,
        directory: &Path,
        node: u16,
        mode: &str,
        acknowledge: Sender<Write>,
    ) -> anyhow::Result<Self> {
        // On a loopback address of its own, a trial finds its ports free. That needs Linux.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let mut command = Command::new(program);
        command
            .arg(directory)
            .arg(format!("127.{}.{middle}.{low}", 128 | high))
            .args([&node.to_string(), mode]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().expect("its output is a pipe"));
        let (respond, responses) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().try_for_each(|line| match serde_json::from_str(&line.ok()?).ok()? {
                Line::Acknowledged(write) => acknowledge.send(write).ok(),
                Line::Done(lists) => respond.send(lists).ok(),
            })
        });
        Ok(Self { process, responses })
    }

    fn ask(&mut self, request: &str) -> anyhow::Result<Vec<Vec<u64>>> {
        writeln!(self.process.stdin.as_mut().expect("its input is a pipe"), "{request}")?;
        self.responses
            .recv_timeout(RESPONSE_TIME_MAX)
            .with_context(|| format!("no response to `{request}`"))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // These fail only if the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
