//! When a cycle includes the rare concerns: life cycle, peers, digests, snapshots and forwarded changes.
//!
//! A cycle that includes them is a *review*. A single node makes one each time, because its cycles carry many writes. A
//! group with a stable leadership makes one only on a flag, and from time to time.

use std::mem;

use raft_core::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Review {
    /// Whether something rare has happened since the last review began.
    pub(super) is_flagged: bool,
    /// Whether the current or last cycle is a review.
    pub(super) is_on: bool,
    /// Every cycle from this time on is a review.
    pub(super) due_at: Timestamp,
    /// Whether the last review found the group asleep, with nothing that later writes could bring up.
    pub(super) covers_rests: bool,
    /// The version that a managed state machine wanted in the last cycle.
    version_wanted: u32,
}

impl Review {
    /// Other threads change that version, and a leader has the members agree on it.
    pub(super) fn on_version_wanted(&mut self, version: u32) {
        self.is_flagged |= mem::replace(&mut self.version_wanted, version) != version;
    }

    pub(super) fn begin_cycle(&mut self, now: Timestamp, has_rare_arrivals: bool) {
        self.is_on = mem::take(&mut self.is_flagged) || has_rare_arrivals || now >= self.due_at;
    }
}
