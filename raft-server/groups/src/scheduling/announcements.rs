//! Bounds what the leaders of a host spend on announcing commits.
//!
//! When writes are spread over many groups, each group is quiet although the host is busy. An announcement for each
//! commit would double the host's messages.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::rate::Rate;
use crate::unpoisoned::lock;

/// The host earns one announcement in this time.
const INTERVAL: Duration = Duration::from_millis(1);
/// It saves up so many.
const BURST: u32 = 256;

/// The announcements of all leaders.
#[derive(Debug, Default)]
pub(super) struct AnnouncementRate(Mutex<Rate>);

impl AnnouncementRate {
    /// Counts an announcement, unless it exceeds the rate. A refusal counts as half of one, so the announcements
    /// fade out between the rate and twice the rate.
    pub(super) fn admit(&self, now: Instant) -> bool {
        let mut rate = lock(&self.0);
        let is_admitted = rate.admit(now, INTERVAL, BURST);
        if !is_admitted {
            rate.delay(INTERVAL / 2, now, INTERVAL, BURST);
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

    #[test]
    fn host_announces_less_the_further_it_is_above_the_rate() {
        let in_tenth_second = |wanted: u32| {
            let (rate, start) = (AnnouncementRate::default(), Instant::now());
            let admitted = (0..10 * wanted)
                .filter(|&at| rate.admit(start + Duration::from_secs(at.into()) / wanted));
            admitted.filter(|&at| at >= 9 * wanted).count()
        };
        let [near, far] = [1_100, 3_000].map(in_tenth_second);
        assert!(near > 850 && far == 0, "{near} and {far}");
    }
}
