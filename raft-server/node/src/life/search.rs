//! When a node that has no leader asks all hosts that it knows.

use std::time::Duration;

use raft_core::Timestamp;

/// The election timeouts before the first question of a node that has had a leader, and at most between two questions.
const FIRST_PAUSE: u32 = 4;
const PAUSE_MAX: u32 = 16;

/// The time of the next question, and the pause after it. `None` while there is nothing to ask.
#[derive(Debug, Default)]
pub(super) struct Search(Option<(Timestamp, Duration)>);

impl Search {
    /// Whether the node asks now. One with an unused log begins at once.
    pub(super) fn is_due(
        &mut self,
        is_wanted: bool,
        is_unused: bool,
        now: Timestamp,
        timeout: Duration,
    ) -> bool {
        if !is_wanted {
            self.0 = None;
            return false;
        }
        let usual = timeout.saturating_mul(FIRST_PAUSE);
        let first = if is_unused { (now, timeout / 2) } else { (now.after(usual), usual) };
        let (at, pause) = *self.0.get_or_insert(first);
        if now >= at {
            self.0 = Some((
                now.after(pause),
                pause.saturating_mul(2).min(timeout.saturating_mul(PAUSE_MAX)),
            ));
        }
        now >= at
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.0.map(|(at, _)| at)
    }
}
