//! Frees the entries that the core no longer needs, and notices that a node is idle.

use std::mem;
use std::time::Duration;

use raft_core::{LogIndex, Node, Timestamp};

/// Under load so many bytes of entries stay, with which a new leader can serve a follower that is slightly behind.
/// Entries are freed at twice as many, so that few cycles do it.
const KEPT_BYTES: u64 = 128 << 10;

/// A node whose log has not grown for this time is idle.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// The end of the log at the last check. Checks need no timer: heartbeats cause cycles, and a sleeping group has freed
/// everything.
#[derive(Debug)]
pub(super) struct SpareMemory {
    pub(super) kept_bytes: u64,
    last: LogIndex,
    next_check: Timestamp,
}

impl SpareMemory {
    pub(super) const fn new() -> Self {
        Self { kept_bytes: KEPT_BYTES, last: LogIndex::ZERO, next_check: Timestamp(0) }
    }

    /// Frees spare entries. Returns true once in each [`IDLE_TIME`] while the node is idle.
    pub(super) fn on_cycle(&mut self, core: &mut Node, now: Timestamp) -> bool {
        let mut is_idle = false;
        if now >= self.next_check {
            self.next_check = now.after(IDLE_TIME);
            let last = core.last_log().index;
            is_idle = mem::replace(&mut self.last, last) == last;
        }
        let kept_bytes = if is_idle { 0 } else { self.kept_bytes };
        if core.tail_bytes() > 2 * kept_bytes {
            core.release_spare_entries(kept_bytes);
        }
        is_idle
    }
}
