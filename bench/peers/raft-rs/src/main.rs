//! Measures `raft-core` and `raft-rs` side by side: committed entries a second of three nodes in one
//! thread, without disk and network, with 256-byte commands in batches. In alternating turns; prints the
//! medians and their ratios.
//!
//! `raft-rs` gets each batch in one proposal, which is its fastest form.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{alternate, median};
use bytes::Bytes;
use clap::Parser;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};
use serde_json::Value;

const NODES: u64 = 3;
const COMMAND_BYTES: usize = 256;
const BATCHES: [usize; 3] = [1, 64, 256];
const MEASURED: Duration = Duration::from_secs(1);

/// Measures raft-core and raft-rs side by side.
#[derive(Parser, Debug)]
struct Args {
    /// The benchmark of raft-core
    #[arg(long)]
    core_bench: PathBuf,
    /// Turns; each measures both
    #[arg(long, default_value_t = 5)]
    turns: usize,
    /// Let raft-rs announce a commit only with its next message, as raft-core does by default
    #[arg(long)]
    skip_bcast_commit: bool,
    /// File for the figures, as JSON
    #[arg(long)]
    json: PathBuf,
}

/// Three nodes of raft-rs in one thread.
struct Cluster {
    nodes: Vec<RawNode<MemStorage>>,
    messages: VecDeque<Message>,
    committed: u64,
}

impl Cluster {
    fn new(skip_bcast_commit: bool) -> anyhow::Result<Self> {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let members: Vec<u64> = (1..=NODES).collect();
        let start = |&id: &u64| {
            let config = Config {
                id,
                election_tick: 10,
                heartbeat_tick: 3,
                max_size_per_msg: 1 << 20,
                max_inflight_msgs: 256,
                skip_bcast_commit,
                ..Config::default()
            };
            let storage = MemStorage::new_with_conf_state((members.clone(), vec![]));
            RawNode::new(&config, storage, &logger)
        };
        let nodes = members.iter().map(start).collect::<Result<_, _>>()?;
        let mut cluster = Self { nodes, messages: VecDeque::new(), committed: 0 };
        cluster.nodes[0].campaign()?;
        cluster.settle()?;
        ensure!(cluster.nodes[0].raft.state == StateRole::Leader, "no leader");
        Ok(cluster)
    }

    /// Executes everything until there is nothing to do.
    fn settle(&mut self) -> anyhow::Result<()> {
        loop {
            let mut is_idle = true;
            for at in 0..self.nodes.len() {
                while self.nodes[at].has_ready() {
                    is_idle = false;
                    self.execute_ready(at)?;
                }
            }
            while let Some(message) = self.messages.pop_front() {
                is_idle = false;
                self.nodes[usize::try_from(message.to)? - 1].step(message)?;
            }
            if is_idle {
                return Ok(());
            }
        }
    }

    fn execute_ready(&mut self, at: usize) -> anyhow::Result<()> {
        let node = &mut self.nodes[at];
        let mut ready = node.ready();
        self.messages.extend(ready.take_messages());
        let mut applied = ready.take_committed_entries().len();
        node.mut_store().wl().append(ready.entries())?;
        if let Some(hard_state) = ready.hs() {
            node.mut_store().wl().set_hardstate(hard_state.clone());
        }
        self.messages.extend(ready.take_persisted_messages());
        let mut light = node.advance(ready);
        if let Some(commit) = light.commit_index() {
            node.mut_store().wl().mut_hard_state().set_commit(commit);
        }
        self.messages.extend(light.take_messages());
        applied += light.take_committed_entries().len();
        node.advance_apply();
        if at == 0 {
            self.committed += applied as u64;
        }
        Ok(())
    }

    /// Proposes batches for [`MEASURED`] and returns the committed entries a second.
    fn run(&mut self, batch: usize) -> anyhow::Result<f64> {
        let command = Bytes::from(vec![7; COMMAND_BYTES]);
        let (before, started) = (self.committed, Instant::now());
        while started.elapsed() < MEASURED {
            for _ in 0..16 {
                let entry = || Entry { data: command.clone(), ..Entry::default() };
                let entries: Vec<Entry> = (0..batch).map(|_| entry()).collect();
                let mut proposal = Message::default();
                proposal.set_msg_type(MessageType::MsgPropose);
                proposal.set_entries(entries.into());
                proposal.from = 1;
                self.nodes[0].step(proposal)?;
                self.settle()?;
            }
            // Its store keeps what is not compacted; ours drops entries beyond a limit.
            for node in &mut self.nodes {
                let applied = node.raft.raft_log.applied;
                node.mut_store().wl().compact(applied)?;
            }
        }
        Ok((self.committed - before) as f64 / started.elapsed().as_secs_f64())
    }
}

/// The figure of raft-core for each of [`BATCHES`].
fn measure_ours(program: &Path) -> anyhow::Result<Vec<f64>> {
    let directory = tempfile::tempdir()?;
    let json = directory.path().join("core.json");
    let status = Command::new(program)
        .args(["--rounds", "1", "--json"])
        .arg(&json)
        .stdout(Stdio::null())
        .status()
        .with_context(|| format!("cannot run {}", program.display()))?;
    ensure!(status.success(), "the benchmark of raft-core failed: {status}");
    let figures: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
    let rows = figures["tables"][0]["rows"].as_array().context("no rows")?;
    let of_batch = |batch: &usize| {
        let row = rows.iter().find(|row| row["batch"] == *batch).context("no such batch")?;
        row["median"].as_f64().context("no median")
    };
    BATCHES.iter().map(of_batch).collect()
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let turns = alternate(args.turns, &mut [Some(&args.core_bench), None], |ours| match ours {
        Some(program) => measure_ours(program),
        None => {
            BATCHES.iter().map(|&batch| Cluster::new(args.skip_bcast_commit)?.run(batch)).collect()
        }
    })?;
    let mut report = Report::default();
    report.table(format!("Committed entries a second, medians of {} turns", args.turns));
    for (at, batch) in BATCHES.into_iter().enumerate() {
        let [ours, theirs] = [0, 1].map(|side| median(turns[side].iter().map(|turn| turn[at])));
        report.row(row!["batch" => batch, "raft-core" => ours, "raft-rs" => theirs, "ratio" => ours / theirs]);
    }
    report.write("core-peers", Some(args.json))
}
