//! Notices that the node has not run for a while.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Node, RoleKind, Timestamp};

use crate::running_clock::RunningClock;

/// The driver runs a cycle at least so many times in an election timeout.
const CYCLES_MIN: u32 = 3;

/// The time of the last cycle. The driver wakes up regularly, so a long time without a cycle is a pause: of the
/// process, or of its machine.
#[derive(Debug)]
pub(super) struct Pauses {
    last_cycle: Timestamp,
    clock_updated: Timestamp,
    running_clock: Arc<RunningClock>,
}

impl Pauses {
    pub(super) const fn new(now: Timestamp, running_clock: Arc<RunningClock>) -> Self {
        Self { last_cycle: now, clock_updated: now, running_clock }
    }

    /// When the next cycle is due, if nothing arrives.
    pub(super) fn deadline(&self, core: &Node) -> Timestamp {
        core.deadline().min(self.last_cycle.after(core.election_timeout_min() / CYCLES_MIN))
    }

    /// The time since the last cycle is no pause: the host has withheld the ticks.
    pub(super) const fn excuse(&mut self, now: Timestamp) {
        self.last_cycle = now;
    }

    /// Whether the cycle that is about to begin finds the heartbeats of a leader overdue by more than their interval.
    pub(super) fn delays_heartbeats(&self, now: Timestamp, core: &Node) -> bool {
        let interval = core.config().heartbeat_interval;
        now.since(self.last_cycle) > interval
            && core.role() == RoleKind::Leader
            && now > core.deadline().after(interval)
            && core.membership().members().len() > 1
    }

    /// A cycle begins. Tells the core if it is so late that the election timeout may have expired only for that, and
    /// returns true then.
    pub(super) fn on_cycle(
        &mut self,
        now: Timestamp,
        core: &mut Node,
        updates_clock: bool,
    ) -> bool {
        let has_paused = now.since(self.last_cycle) > gap_max(core);
        if has_paused {
            core.resume(now);
        }
        self.last_cycle = now;
        // The next cycle comes within half of the gap, so a recent update still covers it.
        if updates_clock || now.since(self.clock_updated) >= gap_max(core) / 4 {
            self.clock_updated = now;
            self.running_clock.on_cycle(gap_max(core));
        }
        has_paused
    }
}

/// A longer time without a cycle is a pause.
fn gap_max(core: &Node) -> Duration {
    core.election_timeout_min() / CYCLES_MIN * 2
}
