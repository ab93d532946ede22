//! The large chunks of a connection that its client has not received.
//!
//! A chunk is in the way if it is overdue while others of the same identity lack the room that it holds. Its stream is
//! reset then. The connection ends if that does not free the chunk: HTTP/1.1 has no streams, and a socket may be full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_server_port::budgets::Budget;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The time for a chunk, and a second more for each so many bytes.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(30);
const BYTES_A_SECOND_MIN: u64 = 1 << 20;
const INTERVAL: Duration = Duration::from_secs(10);

/// When a chunk is overdue, and the address of its bytes.
type Key = (Instant, usize);
type Chunks = BTreeMap<Key, Vec<Arc<Budget>>>;

/// The chunks, each with the budgets of its identity that it counts for.
#[derive(Default, Debug)]
pub(super) struct Unsent {
    chunks: Arc<Mutex<Chunks>>,
    /// The addresses of those that were last found to be in the way.
    found: watch::Sender<BTreeSet<usize>>,
}

/// A chunk counts as unsent until this is dropped.
#[derive(Debug)]
pub(super) struct UnsentChunk(Arc<Mutex<Chunks>>, Key);

impl Unsent {
    pub(super) fn add(&self, bytes: &[u8], budgets: Vec<Arc<Budget>>) -> UnsentChunk {
        let time = CHUNK_TIME_MAX + Duration::from_secs(bytes.len() as u64 / BYTES_A_SECOND_MIN);
        let key = (Instant::now() + time, bytes.as_ptr().addr());
        lock(&self.chunks).insert(key, budgets);
        UnsentChunk(Arc::clone(&self.chunks), key)
    }

    /// Returns when the connection has to end.
    pub(super) async fn until_in_the_way(&self) {
        let mut before = BTreeSet::new();
        loop {
            let keys = self.in_the_way(Instant::now());
            if !keys.is_disjoint(&before) {
                return;
            }
            if !keys.is_empty() {
                self.found.send_replace(keys.iter().map(|(_, address)| *address).collect());
            }
            before = keys;
            sleep(INTERVAL).await;
        }
    }

    /// Returns when the stream with the chunk at this address has to end.
    pub(super) async fn until_found(&self, address: usize) {
        let mut found = self.found.subscribe();
        while found.changed().await.is_ok() {
            if found.borrow().contains(&address) {
                return;
            }
        }
    }

    fn in_the_way(&self, now: Instant) -> BTreeSet<Key> {
        let chunks = lock(&self.chunks);
        let overdue = chunks.range(..(now, 0));
        let lacking = overdue.filter(|(_, budgets)| budgets.iter().any(|it| it.is_contended()));
        lacking.map(|(key, _)| *key).collect()
    }
}

impl Drop for UnsentChunk {
    fn drop(&mut self) {
        lock(&self.0).remove(&self.1);
    }
}

fn lock(chunks: &Mutex<Chunks>) -> MutexGuard<'_, Chunks> {
    chunks.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_is_in_the_way_only_while_it_is_overdue_and_its_budget_is_used_up() {
        let (unsent, budget, now) = (Unsent::default(), Budget::new(1), Instant::now());
        let chunk = unsent.add(b"bytes", vec![Arc::clone(&budget)]);
        let at = |seconds| !unsent.in_the_way(now + Duration::from_secs(seconds)).is_empty();
        assert!(!at(600));
        let _all = budget.take(1);
        assert_eq!([29, 600].map(at), [false, true]);
        drop(chunk);
        assert!(!at(600));
    }
}
