//! The steps: what operators do.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use bench::cluster::Cluster;
use bench::disk_use::DiskUse;
use raft_server::kv::client::Client;
use raft_server::loopback_ports::LoopbackPorts;
use tokio::process::Command;
use tokio::time::sleep;

use crate::control::Load;
use crate::data::{Data, PREFIX};
use crate::program::{Program, run};
use crate::table::{Bounds, Table};

const NODES: usize = 3;
/// The part of the keys that has a superseded version when the store is compacted.
const REWRITTEN: u64 = 8;
const INTERVAL: Duration = Duration::from_millis(200);
/// The 200 writes a second take less than this.
const QUIET_BYTES_A_SECOND: u64 = 16 << 20;
const COMPACTION_SECONDS_MAX: u32 = 300;
/// The time limit of a command of the program: the step has its own.
const COMMAND_TIMEOUT: [&str; 2] = ["--timeout", "3600"];

/// What the steps act upon.
#[derive(Debug)]
pub(crate) struct Steps<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) client: Client,
    pub(crate) program: Program,
    pub(crate) data: Data,
    pub(crate) dir: PathBuf,
    /// What all nodes wrote during the replacement, once that has succeeded.
    pub(crate) replacement: Option<Load>,
}

impl Steps<'_> {
    pub(crate) async fn run_all(&mut self, table: &mut Table, writers: usize) {
        let gib = self.data.bytes().div_ceil(1 << 30);
        let within = |base: u64, each_gib: u64| Bounds::seconds(base + each_gib * gib);
        let fails_over = Bounds { fails_over: true, ..within(30, 5) };
        self.wait_for_compactions().await;
        table.step("restart", within(30, 5), self.restart()).await;
        table.step("kill", fails_over, self.kill()).await;
        table.step("count", within(20, 10), self.count()).await;
        let spread = if table.has("small-compaction") { self.spread().await } else { Ok(()) };
        table.step("small-compaction", within(60, 5), self.compact_little(spread)).await;
        let rewritten = if table.has("compaction") { self.rewrite().await } else { Ok(0) };
        table.step("compaction", within(60, 30), self.compact(rewritten)).await;
        table.step("backup", within(20, 20), self.back_up()).await;
        table.step("restore", within(30, 40), self.restore()).await;
        self.clean_up().await;
        table.step("replacement", within(60, 60), self.replace(writers)).await;
        self.clean_up().await;
        table.step("deletion", within(30, 30), self.delete()).await;
    }

    /// After a bulk load or a compaction RocksDB keeps the disk busy for a while. That is not the work of the
    /// next step.
    pub(crate) async fn wait_for_compactions(&self) {
        let written = || self.cluster.usage().map_or(0, |usage| usage.written_bytes);
        for _ in 0..COMPACTION_SECONDS_MAX {
            let before = written();
            sleep(Duration::from_secs(1)).await;
            if written().saturating_sub(before) < QUIET_BYTES_A_SECOND {
                return;
            }
        }
    }

    /// Stops a follower in order and starts it again.
    async fn restart(&mut self) -> anyhow::Result<String> {
        let follower = (self.cluster.leader(&self.client).await? + 1) % NODES;
        self.cluster.stop(follower).await?;
        self.cluster.restart(follower, &self.client).await?;
        Ok(String::new())
    }

    /// Kills the leader and starts it again.
    async fn kill(&mut self) -> anyhow::Result<String> {
        let leader = self.cluster.leader(&self.client).await?;
        self.cluster.kill(leader).await?;
        self.cluster.restart(leader, &self.client).await?;
        Ok(String::new())
    }

    async fn count(&self) -> anyhow::Result<String> {
        check_count(&self.program, self.data.keys).await?;
        Ok(format!("{} keys", self.data.keys))
    }

    /// Writes a part of the keys again. Returns the size of the largest store before.
    async fn rewrite(&self) -> anyhow::Result<u64> {
        let used = DiskUse::largest(&self.dir, NODES)?.store;
        self.data
            .write(&self.client, 0..(self.data.keys / REWRITTEN).next_multiple_of(32), 1)
            .await?;
        Ok(used)
    }

    /// Removes the versions before. Their space is free at the end: a store that had `used` bytes before they
    /// were superseded is not much larger.
    async fn compact(&self, used: anyhow::Result<u64>) -> anyhow::Result<String> {
        let used = used?;
        let revision = self.client.get("data/".into()).await?.revision.get().to_string();
        let mut arguments = vec!["compact", &revision];
        arguments.extend(COMMAND_TIMEOUT);
        self.program.on_cluster(&arguments).await?;
        let freed = self.data.bytes() / REWRITTEN / 2;
        while DiskUse::largest(&self.dir, NODES)?.store > used + freed {
            sleep(INTERVAL).await;
        }
        self.wait_for_compactions().await;
        Ok(format!("{} MiB superseded", (self.data.bytes() / REWRITTEN) >> 20))
    }

    /// For data that is removed after its step.
    pub(crate) fn scratch_directory(&self) -> PathBuf {
        self.dir.join("scratch")
    }

    /// Freeing gigabytes at once holds up the disk. No node does that, so that it is a part of no step.
    async fn clean_up(&self) {
        // A step that was skipped has left nothing.
        let _ = tokio::fs::remove_dir_all(self.scratch_directory()).await;
        let _ = tokio::fs::remove_file(self.backup_file()).await;
    }

    fn backup_file(&self) -> PathBuf {
        self.dir.join("backup.snapshot")
    }

    async fn back_up(&self) -> anyhow::Result<String> {
        let file = self.backup_file();
        let file = file.to_str().context("the directory has no name in UTF-8")?;
        let mut arguments = vec!["snapshot", "save", file];
        arguments.extend(COMMAND_TIMEOUT);
        self.program.on_cluster(&arguments).await?;
        Ok(format!("{} MiB", fs::metadata(file)?.len() >> 20))
    }

    /// Makes a cluster of one node out of the backup, and counts its keys.
    async fn restore(&self) -> anyhow::Result<String> {
        let reserved = LoopbackPorts::reserve(2, 0)?;
        let addresses: Vec<String> = reserved.udp().map(|address| address.to_string()).collect();
        let [peer, client] = &addresses[..] else { anyhow::bail!("there are two ports") };
        let data = self.scratch_directory();
        let config = self.dir.join("restored.toml");
        fs::write(&config, config_of_restored(&self.dir, &data, peer, client)?)?;
        let mut restore = Command::new(&self.program.server);
        restore.args(["snapshot", "restore", "--same-cluster-id"]).arg(self.backup_file());
        run(restore.arg("--config").arg(&config)).await?;

        let mut serve = Command::new(&self.program.server);
        serve.arg("serve").arg("--config").arg(&config).kill_on_drop(true);
        let mut node =
            serve.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let file = self.dir.join("restored-client.toml");
        let program = Program::with_endpoints(&self.program.server, &file, &addresses[1..])?;
        check_count(&program, self.data.keys).await?;
        node.kill().await?;
        Ok("into a cluster of one node".to_owned())
    }

    async fn delete(&self) -> anyhow::Result<String> {
        let mut arguments = vec!["del", PREFIX, "--prefix"];
        arguments.extend(COMMAND_TIMEOUT);
        self.program.on_cluster(&arguments).await?;
        check_count(&self.program, 0).await?;
        Ok(format!("{} keys", self.data.keys))
    }
}

async fn check_count(program: &Program, keys: u64) -> anyhow::Result<()> {
    let mut arguments = vec!["range", "--prefix", PREFIX, "--count-only"];
    arguments.extend(COMMAND_TIMEOUT);
    let found = program.on_cluster(&arguments).await?;
    ensure!(found["count"] == keys, "{found} is printed, there are {keys} keys");
    Ok(())
}

/// The configuration of the first node, with another directory, other addresses, and itself as the only
/// member.
fn config_of_restored(dir: &Path, data: &Path, peer: &str, client: &str) -> anyhow::Result<String> {
    let text = fs::read_to_string(dir.join("node1.toml"))?;
    let common = text.lines().take_while(|line| !line.starts_with("[[members]]"));
    let kept = common.filter(|line| !line.starts_with("data_dir") && !line.starts_with("listen_"));
    let kept: Vec<&str> = kept.collect();
    Ok(format!(
        "{}\ndata_dir = {data:?}\n\n[[members]]\nid = 1\npeer = {peer:?}\nclient = {client:?}\n",
        kept.join("\n")
    ))
}
