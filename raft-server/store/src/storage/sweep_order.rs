//! The order in which the nodes of a cluster sweep.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The place of this node among the members, which decides when it has its turn. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rank(Arc<AtomicU64>);

impl Rank {
    pub(crate) fn new(rank: u64) -> Self {
        Self(Arc::new(AtomicU64::new(rank)))
    }

    pub(crate) fn set(&self, rank: u64) {
        self.0.store(rank, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
