//! Replacing a member whose disk was lost, at full load.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::Context;
use bench::usage::Usage;
use bench::writers::Writers;
use raft_server::kv::client::Retry;
use raft_storage::RocksLogStore;
use tokio::time::sleep;

use crate::control::Load;
use crate::steps::Steps;

/// The keys that the writers write in turn.
const KEYS: usize = 1_000_000;
const INTERVAL: Duration = Duration::from_millis(100);

impl Steps<'_> {
    /// Empties the directory of a follower, and has the cluster admit it and make it a voter again, while
    /// so many writers write as fast as they can.
    pub(crate) async fn replace(&mut self, writers: usize) -> anyhow::Result<String> {
        let connections = (0..4)
            .map(|_| self.cluster.client(Retry::ExactlyOnce))
            .collect::<Result<Vec<_>, _>>()?;
        let writers = Writers::start(&connections, writers, KEYS)?;
        let leader = self.cluster.leader(&self.client).await?;
        let place = (leader + 1) % 3;
        let (begun, mut before) = (Instant::now(), self.written_bytes()?);
        // Its next process begins to count at zero.
        before[place] = 0;
        self.cluster.kill(place).await?;
        fs::rename(self.cluster.data_directory(place), self.scratch_directory())?;
        self.cluster.start_again(place)?;

        let log = self.cluster.data_directory(place).join("log");
        let identity = loop {
            match RocksLogStore::identity_of(&log) {
                Ok(Some(identity)) => break identity,
                // It is being created.
                Ok(None) | Err(_) => sleep(INTERVAL).await,
            }
        };
        let (node, incarnation) = ((place + 1).to_string(), identity.incarnation.0.to_string());
        self.program
            .on_cluster(&["members", "replace", &node, "--incarnation", &incarnation])
            .await
            .context("the new data is not admitted")?;
        self.program
            .on_cluster(&["members", "promote", &node, "--wait", "3600"])
            .await
            .context("the member does not vote again")?;
        let figures = writers.figures();
        let (time, after) = (begun.elapsed(), self.written_bytes()?);
        writers.stop().await?;
        let written =
            [leader, place, (leader + 2) % 3].map(|at| after[at].saturating_sub(before[at]));
        self.replacement = Some(Load { bytes: written.iter().sum(), time });
        let [leader, new, other] = written.map(|bytes| bytes >> 20);
        Ok(format!(
            "beside {:.0} further writes/s; MiB written: leader {leader}, new member {new}, other follower {other}",
            figures.per_second
        ))
    }

    /// What the process of each node has written.
    fn written_bytes(&self) -> anyhow::Result<[u64; 3]> {
        let written =
            self.cluster.process_ids().map(|process| Ok(Usage::of(process)?.written_bytes));
        let written: Vec<u64> = written.collect::<anyhow::Result<_>>()?;
        written.try_into().ok().context("a node does not run")
    }
}
