//! A compaction that releases little, as those of Kubernetes do.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::sleep;

use crate::data::Data;
use crate::steps::Steps;

/// One of so many keys is superseded.
const DISTANCE: u64 = 100;
/// A node may read one of so many bytes of its store.
const READ_PART: u64 = 10;
/// Every node has a turn to free space within this time.
const ROUND: Duration = Duration::from_secs(35);

impl Steps {
    /// Supersedes keys that are spread evenly.
    pub(crate) async fn spread(&self) -> anyhow::Result<()> {
        let before = self.revision().await?;
        Data::write(&self.testbed.client, self.data.keys / DISTANCE, DISTANCE).await?;
        // This releases none of them, and empties the write buffers. What RocksDB then merges is a cost of the writes.
        self.testbed.client.compact(before).await?;
        self.wait_for_compactions().await;
        Ok(())
    }

    /// Compacts, and counts all that each node reads from then on, also for the compactions of RocksDB.
    pub(crate) async fn compact_little(
        &self,
        spread: anyhow::Result<()>,
    ) -> anyhow::Result<String> {
        spread?;
        let before = self.testbed.usages()?;
        self.testbed.client.compact(self.revision().await?).await?;
        sleep(ROUND).await;
        self.wait_for_compactions().await;
        let usages = self.testbed.usages()?.into_iter().zip(before);
        let read: Vec<u64> =
            usages.map(|(after, before)| after.read_bytes - before.read_bytes).collect();
        let bytes = self.data.bytes();
        let remark = format!(
            "{} of {} MiB superseded; MiB read by each node: {:?}",
            (bytes / DISTANCE) >> 20,
            bytes >> 20,
            read.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>()
        );
        ensure!(
            read.iter().all(|read| *read < bytes / READ_PART),
            "a node reads too much: {remark}"
        );
        Ok(remark)
    }
}
