//! Clients that watch a prefix. They are slow at times, and continue at another member every few seconds.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use fastrand::Rng;
use raft_server::kv::messages::etcd::watch_request::Request;
use raft_server::kv::messages::etcd::{Empty, WatchRequest};
use raft_server_etcd_client::methods::WATCH;
use raft_server_fixtures::checks::{History, Violation, Watch};
use tokio::time::{sleep, timeout};

use super::port::Port;

/// How long a watch stays at a member, in milliseconds. Some outlast a fault, and the snapshot after it.
const STAY_MILLIS: std::ops::Range<u64> = 200..8_000;
/// The longest pause between two watches, and between two responses, in milliseconds.
const PAUSE_MILLIS_MAX: u64 = 500;

pub(super) struct Watcher {
    pub(super) port: Port,
    pub(super) watch: Watch,
    pub(super) history: Arc<Mutex<History>>,
    pub(super) rng: Rng,
}

impl Watcher {
    /// Watches until it has passed the last revision. Returns the first violation, which ends it earlier.
    pub(super) async fn run(mut self) -> Option<Violation> {
        while !lock(&self.history).has_caught_up(&self.watch) {
            let stay = Duration::from_millis(self.rng.u64(STAY_MILLIS));
            if let Ok(Some(violation)) = timeout(stay, self.watch_at_a_member()).await {
                return Some(violation);
            }
            self.pause().await;
        }
        None
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(..PAUSE_MILLIS_MAX))).await;
    }

    async fn watch_at_a_member(&mut self) -> Option<Violation> {
        // The request for progress arrives while the watch is still behind.
        let requests =
            [Request::CreateRequest(self.watch.resume()), Request::ProgressRequest(Empty {})];
        let requests = requests.map(|request| WatchRequest { request: Some(request) });
        let (node, connection) = self.port.connect().await?;
        let mut responses = connection.stream(WATCH, &requests).await.ok()?;
        while !lock(&self.history).has_caught_up(&self.watch) {
            let response = responses.expect().await.ok()?;
            // Nothing is compacted.
            if self.watch.receives(&response)
                && let Err(found) =
                    lock(&self.history).record(&mut self.watch, &response, |_| false)
            {
                return Some(Violation {
                    observed: format!("node {node}: {}", found.observed),
                    ..found
                });
            }
            if self.rng.u32(..1_000) == 0 {
                self.pause().await;
            }
        }
        None
    }
}

pub(super) fn lock(history: &Mutex<History>) -> MutexGuard<'_, History> {
    history.lock().expect("the checker does not panic")
}
