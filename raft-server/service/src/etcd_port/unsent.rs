//! The large chunks of a connection that its client has not received.
//!
//! Only the end of the connection frees them. So it ends if one is overdue while others of the same identity lack the
//! room that it holds.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::service::Budget;

/// The time for a chunk, and a second more for each so many bytes.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(30);
const BYTES_A_SECOND_MIN: u64 = 1 << 20;
const INTERVAL: Duration = Duration::from_secs(10);

/// When a chunk is overdue, and the address of its bytes.
type Key = (Instant, usize);
type Chunks = BTreeMap<Key, Vec<Arc<Budget>>>;

/// The chunks, each with the budgets of its identity that it counts for.
#[derive(Clone, Default, Debug)]
pub(super) struct Unsent(Arc<Mutex<Chunks>>);

/// A chunk counts as unsent until this is dropped.
#[derive(Debug)]
pub(super) struct UnsentChunk(Unsent, Key);

impl Unsent {
    pub(super) fn add(&self, bytes: &[u8], budgets: Vec<Arc<Budget>>) -> UnsentChunk {
        let time = CHUNK_TIME_MAX + Duration::from_secs(bytes.len() as u64 / BYTES_A_SECOND_MIN);
        let key = (Instant::now() + time, bytes.as_ptr().addr());
        self.chunks().insert(key, budgets);
        UnsentChunk(self.clone(), key)
    }

    /// Returns when the connection has to end.
    pub(super) async fn until_in_the_way(&self) {
        while !self.is_in_the_way(Instant::now()) {
            sleep(INTERVAL).await;
        }
    }

    fn is_in_the_way(&self, now: Instant) -> bool {
        let chunks = self.chunks();
        chunks.range(..(now, 0)).flat_map(|(_, budgets)| budgets).any(|it| it.is_contended())
    }

    fn chunks(&self) -> MutexGuard<'_, Chunks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnsentChunk {
    fn drop(&mut self) {
        self.0.chunks().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_is_in_the_way_only_while_it_is_overdue_and_its_budget_is_used_up() {
        let (unsent, budget, now) = (Unsent::default(), Budget::new(1), Instant::now());
        let chunk = unsent.add(b"bytes", vec![Arc::clone(&budget)]);
        let at = |seconds| unsent.is_in_the_way(now + Duration::from_secs(seconds));
        assert!(!at(600));
        let _all = budget.take(1);
        assert_eq!([29, 600].map(at), [false, true]);
        drop(chunk);
        assert!(!at(600));
    }
}
