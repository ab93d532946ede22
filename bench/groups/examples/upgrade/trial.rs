//! The steps of the trial, and its processes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use raft_core::ClusterId;
use raft_server_protocol::certificates::write_cluster;

use crate::host::{Line, NODES, SPARE, Write, id};

/// Longer than a host waits by itself, so that it can say what it has waited for.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(90);

/// Dropping it kills the process.
struct Host {
    process: Child,
    responses: Receiver<Vec<Vec<u64>>>,
}

pub(crate) fn of_groups(released: &Path) -> anyhow::Result<()> {
    let (directory, current) = (tempfile::tempdir()?, std::env::current_exe()?);
    write_cluster(directory.path(), ClusterId(1), NODES.map(id))?;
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
        let count = check(&mut hosts, &writes)?;
        println!(
            "host {node} {step}: the others wrote again after {pause:.1?}, and each host has all {count} writes"
        );
    }
    ask_each(&mut hosts, &["sleep"])
}

/// Each host is killed during a round of operations. The first one is also rolled back, so no new format may be in use.
pub(crate) fn of_shards(released: &Path) -> anyhow::Result<()> {
    let (directory, current) = (tempfile::tempdir()?, &*std::env::current_exe()?);
    write_cluster(directory.path(), ClusterId(2), (1..=SPARE).map(id))?;
    let (acknowledge, acknowledged) = mpsc::channel();
    let start = |program, node, mode| {
        Host::start(program, directory.path(), node, mode, acknowledge.clone())
    };
    let (mut hosts, mut writes) = (BTreeMap::new(), Vec::new());
    for node in 1..=SPARE {
        hosts.insert(node, start(released, node, "create-shards")?);
    }
    for (node, program) in
        [(1, current), (1, released), (1, current), (2, current), (4, current), (3, current)]
    {
        // The caller is neither killed nor moved.
        let (caller, begin) = (node % 3 + 1, format!("begin {}", (node + 1) % 3 + 1));
        let ask = |hosts: &mut BTreeMap<_, Host>, request| {
            hosts.get_mut(&caller).context("it is down")?.ask(request)
        };
        ask_each(&mut hosts, &["read"])?;
        ask(&mut hosts, &begin)?;
        std::thread::sleep(Duration::from_millis(fastrand::u64(..300)));
        hosts.remove(&node);
        hosts.insert(node, start(program, node, "shards")?);
        for request in ["end", &begin, "end"] {
            ask(&mut hosts, request)?;
        }
        let before = writes.len();
        writes.extend(acknowledged.try_iter());
        ensure!(writes.len() > before, "no write is acknowledged any more");
        let (count, program) = (check(&mut hosts, &writes)?, program.display());
        println!(
            "host {node} runs {program}: shards have merged, split and moved twice, and have all {count} writes"
        );
    }
    Ok(())
}

/// Returns the number of the writes, if each founder has them.
fn check(hosts: &mut BTreeMap<u16, Host>, writes: &[Write]) -> anyhow::Result<usize> {
    for (node, host) in hosts.range_mut(..SPARE) {
        let lists = host.ask("read")?;
        let lost = writes.iter().find(|it| lists[it.group].get(it.place) != Some(&it.number));
        ensure!(lost.is_none(), "host {node} lacks the acknowledged {lost:?}");
    }
    Ok(writes.len())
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
