//! Concurrent clients, and their history.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_server_node::BoxError;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::watch;
use tokio::time::timeout;

use super::client::Client;
use super::history::Operation;
use crate::layout::Layout;
use crate::shard::{Key, Write};

pub(super) const CLIENTS: usize = 8;
/// All in the shard that splits, half of them on each side.
pub(super) const HOT_KEYS: [Key; 6] = [7_000, 7_250, 7_499, 7_500, 7_750, 7_999];
/// The successful operations after each step, at least.
const OPERATIONS_MIN: usize = 300;
const WAIT_MAX: Duration = Duration::from_secs(30);
const QUEUED_MAX: usize = 100_000;

pub(super) struct Load {
    operations: Receiver<Result<Operation, BoxError>>,
    /// Dropping it stops the clients.
    running: watch::Receiver<()>,
    history: Vec<Operation>,
}

impl Load {
    pub(super) fn start(layout: &Layout, rng: &mut fastrand::Rng) -> Self {
        let (sender, operations) = channel(QUEUED_MAX);
        let (stop, running) = watch::channel(());
        for _ in 0..CLIENTS {
            let client = Client::new(layout.clone(), rng.fork());
            tokio::spawn(run_client(client, rng.fork(), sender.clone(), stop.clone()));
        }
        Self { operations, running, history: Vec::new() }
    }

    /// Waits until, from now on, every hot key was read and written, and each of these hosts has served one.
    pub(super) async fn expect_progress(&mut self, hosts: &[NodeId]) -> Result<(), BoxError> {
        let (since, mut successes) = (Instant::now(), 0);
        let (mut unread, mut unwritten) = (BTreeSet::from(HOT_KEYS), BTreeSet::from(HOT_KEYS));
        let mut idle: BTreeSet<_> = hosts.iter().collect();
        while successes < OPERATIONS_MIN || unread.len() + unwritten.len() + idle.len() > 0 {
            let left = WAIT_MAX.saturating_sub(since.elapsed());
            let next = timeout(left, self.operations.recv()).await.ok().flatten();
            let operation = next.filter(|_| !left.is_zero()).ok_or_else(|| {
                format!("no progress: unread {unread:?}, unwritten {unwritten:?}, idle {idle:?}")
            })??;
            self.history.push(operation);
            if operation.began < since {
                continue;
            }
            successes += 1;
            idle.remove(&operation.host);
            if operation.has_written() {
                unwritten.remove(&operation.key);
            } else if operation.write.is_none() {
                unread.remove(&operation.key);
            }
        }
        Ok(())
    }

    /// Lets each client end its operation: the history needs every write.
    pub(super) async fn stop(mut self) -> Result<Vec<Operation>, BoxError> {
        drop(self.running);
        while let Some(operation) = self.operations.recv().await {
            self.history.push(operation?);
        }
        Ok(self.history)
    }
}

async fn run_client(
    mut client: Client,
    mut rng: fastrand::Rng,
    operations: Sender<Result<Operation, BoxError>>,
    stop: watch::Sender<()>,
) {
    let mut versions = BTreeMap::new();
    while !stop.is_closed() {
        let key = HOT_KEYS[rng.usize(..HOT_KEYS.len())];
        let put = Write { value: rng.u64(..), if_version: None };
        let compare_and_set = Write { if_version: versions.get(&key).copied(), ..put };
        let write = [None, Some(put), Some(compare_and_set)][rng.usize(..3)];
        let operation = client.operate(key, write).await;
        if let Ok(Operation { record, .. }) = operation {
            versions.insert(key, record.version);
        }
        // This fails only when the load is dropped, which also ends the loop.
        let _ = operations.send(operation).await;
    }
}
