//! A limit on how often something happens.

use std::time::Duration;

use tokio::time::Instant;

/// The time at which the events so far are earned.
#[derive(Debug, Default)]
pub(crate) struct Rate(Option<Instant>);

impl Rate {
    /// Counts an event, unless it exceeds the rate. One is earned in each `interval`, and `burst` can be saved up.
    pub(crate) fn admit(&mut self, now: Instant, interval: Duration, burst: u32) -> bool {
        let next = self.0.map_or(now, |at| at.max(now)) + interval;
        let is_admitted = next <= now + burst * interval;
        if is_admitted {
            self.0 = Some(next);
        }
        is_admitted
    }

    /// The next event is earned so much later, but at most a whole interval from now.
    pub(crate) fn delay(&mut self, by: Duration, now: Instant, interval: Duration, burst: u32) {
        self.0 = self.0.map(|at| (at + by).min(now + burst * interval));
    }
}
