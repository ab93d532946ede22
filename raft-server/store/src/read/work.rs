//! Bounds what a read outside the log does at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the caller of a read still waits. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Waiting(Arc<AtomicBool>);

impl Waiting {
    /// The caller is gone: the read ends soon.
    pub fn end(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the caller has stopped waiting.
    pub fn has_ended(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// What a read may still do: count work, not results, because deleted and superseded versions are read as
/// well. None of it decides the outcome of a command in the log.
#[derive(Debug)]
pub struct Work {
    /// How many keys may still be read.
    pub keys: u64,
    /// How many bytes may still be read.
    pub bytes: u64,
    /// Whether the caller still waits for the result.
    pub waiting: Waiting,
}

impl Work {
    /// About a quarter of a second on a disk that reads 1 GB/s.
    pub fn of_one_turn(waiting: &Waiting) -> Self {
        Self { keys: 200_000, bytes: 256 << 20, waiting: waiting.clone() }
    }

    /// What a command of version 3 may do. Its rules permit ten times the keys of earlier ones.
    pub fn of_version3(waiting: &Waiting) -> Self {
        let Self { keys, bytes, waiting } = Self::of_one_turn(waiting);
        Self { keys: 10 * keys, bytes: 10 * bytes, waiting }
    }

    /// What a range may do before it counts as long.
    pub fn of_short_range(waiting: &Waiting) -> Self {
        Self { keys: 20_000, bytes: 64 << 20, waiting: waiting.clone() }
    }

    /// Whether another key, deleted or not, may be read after so many, which had this many bytes.
    pub(crate) fn permits(&self, keys: u64, bytes: u64) -> bool {
        keys < self.keys && bytes < self.bytes && !self.waiting.has_ended()
    }
}
