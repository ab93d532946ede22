//! The data of the store.

use std::time::Instant;

use anyhow::Context;
use bytes::Bytes;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::{Put, Txn, TxnOp};
use tokio::task::JoinSet;

/// The beginning of every key.
pub(crate) const PREFIX: &str = "data/";
const VALUE_BYTES: usize = 4 << 10;
/// The keys that one transaction writes.
const BATCH: u64 = 32;
/// Transactions in flight.
const WRITERS: u64 = 16;
/// Values are parts of so many random bytes.
const POOL_BYTES: usize = 16 << 20;

/// Keys with values that cannot be compressed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Data {
    pub(crate) keys: u64,
}

impl Data {
    #[allow(clippy::cast_possible_truncation, reason = "a store has less than 2^64 bytes")]
    pub(crate) fn of_gib(gib: f64) -> Self {
        let keys = (gib * f64::from(1 << 30)) as u64 / VALUE_BYTES as u64;
        Self { keys: keys.next_multiple_of(BATCH) }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.keys * VALUE_BYTES as u64
    }

    pub(crate) async fn fill(&self, client: &Client) -> anyhow::Result<()> {
        let begun = Instant::now();
        self.write(client, 0..self.keys, 1).await?;
        let seconds = begun.elapsed().as_secs_f64();
        println!("filled with {} keys, {} MiB, in {seconds:.0} s", self.keys, self.bytes() >> 20);
        Ok(())
    }

    /// Writes new values of the keys with these numbers times `distance`.
    pub(crate) async fn write(
        &self,
        client: &Client,
        keys: std::ops::Range<u64>,
        distance: u64,
    ) -> anyhow::Result<()> {
        let pool = Bytes::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(POOL_BYTES));
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let (client, pool, keys) = (client.clone(), pool.clone(), keys.clone());
            writers.spawn(async move {
                let end = keys.end;
                let batches = keys.step_by(usize::try_from(BATCH)?);
                for first in
                    batches.skip(usize::try_from(writer)?).step_by(usize::try_from(WRITERS)?)
                {
                    let then = (first..end.min(first + BATCH))
                        .map(|it| TxnOp::Put(put(it * distance, &pool)));
                    let txn =
                        Txn { compare: Vec::new(), then: then.collect(), otherwise: Vec::new() };
                    client.txn(txn).await.context("the store cannot be filled")?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(ended) = writers.join_next().await {
            ended??;
        }
        Ok(())
    }
}

fn put(key: u64, pool: &Bytes) -> Put {
    let at = fastrand::usize(..pool.len() - VALUE_BYTES);
    let value = pool.slice(at..at + VALUE_BYTES);
    Put { key: format!("{PREFIX}{key:010}").into(), value, prev_kv: false }
}
