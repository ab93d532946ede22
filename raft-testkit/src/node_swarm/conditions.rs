//! How a simulated network treats what is sent over it.

use std::time::Duration;

use raft_core::Prng;
use serde::{Deserialize, Serialize};

use crate::bandwidth::sent_at;

/// How a simulated network treats messages or datagrams.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Conditions {
    /// Whether what one node sends to another keeps its order and arrives, as over a connection.
    /// Otherwise it is lost, duplicated and reordered.
    pub is_ordered: bool,
    /// Lost, of a thousand.
    pub lost: u64,
    /// Delivered twice, of a thousand.
    pub duplicated: u64,
    /// The usual delay is below this, in milliseconds.
    pub delay_millis: u64,
    /// The bandwidth of each link. What it cannot send within half a second is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

impl Conditions {
    /// A network without faults.
    pub const GOOD: Self =
        Self { is_ordered: true, lost: 0, duplicated: 0, delay_millis: 3, bytes_per_second: None };

    /// Half of the time as over connections.
    pub fn random(prng: &mut Prng) -> Self {
        let delay_millis = *prng.pick(&[1, 10, 50]);
        let bytes_per_second = prng.one_in(4).then(|| *prng.pick(&[10_000, 100_000]));
        if prng.one_in(2) {
            return Self { delay_millis, bytes_per_second, ..Self::GOOD };
        }
        let (lost, duplicated) = (prng.below(500), prng.below(100));
        Self { is_ordered: false, lost, duplicated, delay_millis, bytes_per_second }
    }

    /// When a link has sent so many bytes; `None` if too much waits there. `free_at` is when it has sent what it got
    /// before.
    pub(super) fn sent_at(
        &self,
        now: Duration,
        bytes: usize,
        free_at: &mut Duration,
    ) -> Option<Duration> {
        self.bytes_per_second.map_or(Some(now), |rate| sent_at(rate, now, bytes as u64, free_at))
    }
}

/// A delay, mostly up to so many milliseconds, and now and then much longer.
pub(crate) fn random_delay(prng: &mut Prng, millis: u64) -> Duration {
    let most = if prng.one_in(100) { 50 * millis } else { millis };
    Duration::from_millis(prng.below(most + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_sends_at_its_bandwidth_until_too_much_waits() {
        let slow = Conditions { bytes_per_second: Some(1_000), ..Conditions::GOOD };
        let (now, mut free_at) = (Duration::from_secs(7), Duration::ZERO);
        let mut sent = |bytes| Some((slow.sent_at(now, bytes, &mut free_at)? - now).as_millis());
        assert_eq!([300, 200, 100, 1].map(&mut sent), [Some(300), Some(500), Some(600), None]);
        let later = now + Duration::from_millis(200);
        assert_eq!(slow.sent_at(later, 100, &mut free_at), Some(now + Duration::from_millis(700)));
        assert_eq!(Conditions::GOOD.sent_at(now, 1_000, &mut free_at), Some(now));
    }
}
