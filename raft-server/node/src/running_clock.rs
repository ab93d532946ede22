//! A time that stands still while the node does not run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// For time limits that others can meet only while this node serves them. It never falls, and is never ahead of
/// real time. It stops during a pause, before the driver has noticed that: other tasks may continue first.
#[derive(Debug, Default)]
pub(crate) struct RunningClock(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The clock stops at this time, unless the driver runs another cycle. `None` before the first one, and in a rest.
    runs_until: Option<Instant>,
    /// For how long it has stood still before the last cycle.
    stopped: Duration,
}

impl RunningClock {
    /// The driver runs a cycle. More than `gap_max` until the next one is a pause.
    pub(crate) fn on_cycle(&self, gap_max: Duration) {
        let mut state = self.state();
        let now = Instant::now();
        let before = std::mem::replace(&mut state.runs_until, now.checked_add(gap_max));
        state.stopped += now.saturating_duration_since(before.unwrap_or(now));
    }

    /// The next cycle may come at any time: the group is idle.
    pub(crate) fn on_rest(&self) {
        self.state().runs_until = None;
    }

    pub(crate) fn now(&self) -> Instant {
        let state = self.state();
        let now = Instant::now();
        now.min(state.runs_until.unwrap_or(now)) - state.stopped
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
