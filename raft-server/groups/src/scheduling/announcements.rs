//! Bounds what the leaders of a host spend on announcing commits.
//!
//! When writes are spread over many groups, each group is quiet although the host is busy. An announcement for each
//! commit would double the host's messages.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::unpoisoned::lock;

/// The host earns one announcement in this time.
const INTERVAL: Duration = Duration::from_millis(1);
/// It saves up so many.
const BURST: u32 = 256;

/// The time at which the announcements so far are earned.
#[derive(Debug, Default)]
pub(super) struct AnnouncementRate(Mutex<Option<Instant>>);

impl AnnouncementRate {
    /// Counts an announcement, unless it exceeds the rate.
    pub(super) fn admit(&self, now: Instant) -> bool {
        let mut earned_at = lock(&self.0);
        let next = earned_at.map_or(now, |at| at.max(now)) + INTERVAL;
        let is_admitted = next <= now + BURST * INTERVAL;
        if is_admitted {
            *earned_at = Some(next);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_admits_a_burst_and_then_one_announcement_in_each_interval() {
        let (rate, start) = (AnnouncementRate::default(), Instant::now());
        let admitted = |at: u32| (0..1_000).filter(|_| rate.admit(start + at * INTERVAL)).count();
        assert_eq!([0, 0, 3, 10_000].map(admitted), [256, 0, 3, 256]);
    }
}
