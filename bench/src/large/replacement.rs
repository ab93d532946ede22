//! Replacing a member whose disk was lost, at full load.

use std::fs;
use std::future::ready;
use std::time::{Duration, Instant};

use anyhow::Context;
use bench_kit::{Traffic, until};
use raft_server::kv::client::Retry;
use raft_storage::RocksLogStore;
use rustix::process::Signal;

use crate::control::Load;
use crate::program::on_cluster;
use crate::steps::Steps;

/// The keys that the writers write in turn.
const KEYS: u64 = 1_000_000;
const CREATION_TIME_MAX: Duration = Duration::from_secs(120);

impl Steps {
    /// Empties the directory of a follower, and has the cluster admit it and make it a voter again, while
    /// so many writers write as fast as they can.
    pub(crate) async fn replace(&mut self, writers: usize) -> anyhow::Result<String> {
        let connections = self.testbed.clients(4, Retry::ExactlyOnce);
        let writers = Traffic::writes(&connections, writers, KEYS, 256)?;
        let leader = self.testbed.leader().await?;
        let (new, begun, before) = (leader % 3 + 1, Instant::now(), self.testbed.usages()?);
        self.testbed.end(new, Signal::KILL).await?;
        fs::rename(self.testbed.cluster.data_dir(new), self.scratch_directory())?;
        self.testbed.cluster.start_with(new, false);

        let cluster = &self.testbed.cluster;
        let log = cluster.data_dir(new).join("log");
        // It cannot be read while it is being created.
        let identity = || ready(RocksLogStore::identity_of(&log).ok().flatten());
        let identity = until(CREATION_TIME_MAX, identity).await.context("no data is created")?;
        let (node, incarnation) = (new.to_string(), identity.incarnation.0.to_string());
        on_cluster(cluster, &["members", "replace", &node, "--incarnation", &incarnation])
            .await
            .context("the new data is not admitted")?;
        on_cluster(cluster, &["members", "promote", &node, "--wait", "3600"])
            .await
            .context("the member does not vote again")?;
        let figures = writers.figures();
        let (time, after) = (begun.elapsed(), self.testbed.usages()?);
        writers.stop().await?;
        // The process of the new member has begun to count at zero.
        let mut written: Vec<u64> = (1..)
            .zip(before.iter().zip(after))
            .map(|(node, (before, after))| {
                after.written_bytes - if node == new { 0 } else { before.written_bytes }
            })
            .collect();
        written.rotate_left(usize::try_from(leader - 1)?);
        self.replacement = Some(Load { bytes: written.iter().sum(), time });
        let [leader, new, other] = [0, 1, 2].map(|place| written[place] >> 20);
        Ok(format!(
            "beside {:.0} further writes/s; MiB written: leader {leader}, new member {new}, other follower {other}",
            figures.per_second
        ))
    }
}
