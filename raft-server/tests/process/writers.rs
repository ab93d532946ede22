//! Clients that write without a pause, and remember what was acknowledged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::try_join_all;
use raft_server::kv::client::{Client, Error};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::cluster::Cluster;
use super::history::{Acknowledged, History};
use super::keys::put_of;
use super::poll::PATIENCE;

/// Keys of one writer: few, so that each is written often.
const KEYS: u64 = 32;

/// Tasks that write the keys `writer-NUMBER/0` and so on.
pub(super) struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<History>>,
    /// When the newest acknowledged write was begun.
    newest: watch::Receiver<Instant>,
}

impl Writers {
    pub(super) fn start(cluster: &Cluster, count: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (sender, newest) = watch::channel(Instant::now());
        let writer =
            |name| tokio::spawn(write(name, cluster.client(), stop.clone(), sender.clone()));
        let tasks = (0..count).map(writer).collect();
        Self { stop, tasks, newest }
    }

    /// Waits until a write is acknowledged that was begun after this call. A response that the killed
    /// leader had already sent does not count.
    pub(super) async fn next_acknowledgement(&self) {
        let now = Instant::now();
        let mut newest = self.newest.clone();
        let acknowledged = newest.wait_for(|begun| *begun > now);
        tokio::time::timeout(PATIENCE, acknowledged)
            .await
            .expect("no write is acknowledged")
            .expect("the writers run");
    }

    pub(super) async fn stop(self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        History::merge(try_join_all(self.tasks).await.unwrap())
    }
}

async fn write(
    name: usize,
    client: Client,
    stop: Arc<AtomicBool>,
    newest: watch::Sender<Instant>,
) -> History {
    let mut history = History::default();
    for serial in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = Bytes::from(format!("writer-{name}/{}", serial % KEYS));
        let value = Bytes::from(format!("{name}:{serial}:{}", "x".repeat(64)));
        let begun = Instant::now();
        let put = put_of(key.clone(), value.clone());
        match client.put(put).await {
            Ok(at) => {
                history.acknowledged.push(Acknowledged { key, value, revision: at.revision });
                newest.send_if_modified(|newest| {
                    let newer = begun > *newest;
                    *newest = begun.max(*newest);
                    newer
                });
            }
            Err(Error::Unknown { .. } | Error::OutputNotKept) => history.unknown += 1,
            // The write had no effect; the client has retried it up to its deadline.
            Err(Error::Unavailable { .. } | Error::Busy { .. }) => history.refused += 1,
            Err(error) => panic!("a correct write was refused: {error}"),
        }
    }
    history
}
