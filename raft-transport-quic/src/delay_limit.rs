//! How many bytes may be in flight without a long queue at the narrowest link of a path.
//!
//! The priority of a stream ends at the socket: in the network, a heartbeat waits behind every packet that was sent
//! before it. At 1 Mbit/s, 40 KB of them take longer than the default election timeout.

use std::mem::replace;
use std::time::{Duration, Instant};

/// The limit falls when a round trip takes this much longer than with empty queues. It is twice the time for which a
/// peer delays an acknowledgement.
pub(crate) const QUEUE_TIME_MAX: Duration = Duration::from_millis(50);
/// The least limit, in packets. QUIC keeps the room of one packet free, and the others cause an acknowledgement at once.
const PACKETS_MIN: u64 = 4;
/// Packets count as at least so large, which leaves room beside a probe of the MTU.
const PACKET_BYTES_MIN: u64 = 1500;
/// The largest datagram between peers. The least limit grows with it, and the narrowest link has to carry that of two
/// followers well within the default election timeout.
pub(crate) const PACKET_BYTES_MAX: u16 = 3000;
/// The narrowest link that is expected: 1 Mbit/s. What it holds in a round trip needs no measurement.
const NARROWEST_BYTES_PER_MILLISECOND: u64 = 125;
/// The limit outlasts pauses of this length, as between the batches of a burst.
const UNUSED_TIME_MIN: Duration = Duration::from_millis(150);
/// A round trip that is so many times the one before it is a leap.
const LEAP_FACTOR: u32 = 2;
/// If so many reductions have not shortened the round trip, the cause is not this connection.
const REDUCTIONS_MAX: u32 = 8;

/// A limit that rises until the round trip gets longer, and then falls so far that the queue empties. So all
/// connections that share a link keep seeing its round trip without a queue.
#[derive(Clone, Debug)]
pub(crate) struct DelayLimit {
    bytes: u64,
    bytes_min: u64,
    /// Whether it doubles in each round trip: until the first reduction after a pause.
    is_starting: bool,
    last_round_trip: Duration,
    /// The shortest round trip of the connection.
    shortest: Duration,
    /// The round trip with empty queues.
    base: Duration,
    /// The next base: the shortest round trip during the last `reductions`.
    next_base: Duration,
    reductions: u32,
    reduced_at: Instant,
    /// The most bytes in flight since `used_since`.
    used_bytes: u64,
    /// When half of the limit was last in use, or the limit was last reviewed.
    used_since: Instant,
}

/// What one acknowledgement shows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Acknowledged {
    pub(crate) bytes: u64,
    /// When the last of its packets was sent.
    pub(crate) sent_at: Instant,
}

impl DelayLimit {
    pub(crate) fn new(now: Instant, mtu: u16) -> Self {
        Self {
            // A handshake with a chain of certificates fits.
            bytes: 2 * bytes_min(mtu),
            bytes_min: bytes_min(mtu),
            is_starting: true,
            last_round_trip: QUEUE_TIME_MAX,
            shortest: Duration::MAX,
            base: Duration::MAX,
            next_base: Duration::MAX,
            reductions: 0,
            reduced_at: now,
            used_bytes: 0,
            used_since: now,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.max(self.bytes_min)
    }

    pub(crate) const fn last_round_trip(&self) -> Duration {
        self.last_round_trip
    }

    pub(crate) fn set_mtu(&mut self, mtu: u16) {
        self.bytes_min = bytes_min(mtu);
    }

    /// `in_flight` is what remains. The limit rises only if it `is_reached`.
    pub(crate) fn on_acknowledged(
        &mut self,
        now: Instant,
        acknowledged: Acknowledged,
        in_flight: u64,
        is_reached: bool,
    ) {
        let Acknowledged { bytes, sent_at } = acknowledged;
        let round_trip = now.saturating_duration_since(sent_at);
        let previous = replace(&mut self.last_round_trip, round_trip);
        for least in [&mut self.shortest, &mut self.base, &mut self.next_base] {
            *least = round_trip.min(*least);
        }
        self.used_bytes = self.used_bytes.max(in_flight + bytes);
        if 2 * self.used_bytes >= self.bytes() {
            (self.used_bytes, self.used_since) = (0, now);
        }
        if sent_at < self.reduced_at {
            return;
        }
        if round_trip - self.base > QUEUE_TIME_MAX {
            if round_trip > previous * LEAP_FACTOR {
                // A queue grows from one acknowledgement to the next. A leap is rather a pause of the path or of the peer,
                // which says nothing about the rate. If the delay lasts, the next reduction is the usual one.
                (self.bytes, self.reduced_at) = (self.bytes() / 4 * 3, now);
            } else {
                self.reduce(now, round_trip);
            }
        } else if is_reached {
            // Adds at most the permitted queue in a round trip.
            let part = if self.is_starting { round_trip } else { round_trip.min(QUEUE_TIME_MAX) };
            self.bytes = self.bytes() + scaled(bytes, part, round_trip);
        }
    }

    /// Gives up what has not been used for a while: the link may have become narrower, or may be shared by now.
    /// What is `in_flight` is in use, however long its acknowledgement takes.
    pub(crate) fn release_unused(&mut self, now: Instant, in_flight: u64) {
        let period = UNUSED_TIME_MIN.max(self.last_round_trip * 2);
        let elapsed = now.saturating_duration_since(self.used_since);
        if elapsed < period || self.shortest == Duration::MAX {
            return;
        }
        self.used_since = now;
        let used_bytes = replace(&mut self.used_bytes, 0);
        let used_bytes = if elapsed < period * 2 { used_bytes } else { 0 }.max(in_flight);
        let path_bytes =
            scaled(NARROWEST_BYTES_PER_MILLISECOND, self.shortest, Duration::from_millis(1));
        if 2 * used_bytes < self.bytes() {
            self.bytes = (self.bytes_min + path_bytes).max(2 * used_bytes);
            self.is_starting = true;
        }
    }

    fn reduce(&mut self, now: Instant, round_trip: Duration) {
        // Less than the path holds: a base that includes a queue then falls again.
        self.bytes = scaled(self.bytes(), self.base, round_trip) / 4 * 3;
        (self.is_starting, self.reduced_at) = (false, now);
        self.reductions += 1;
        if self.reductions == REDUCTIONS_MAX {
            (self.base, self.reductions) = (replace(&mut self.next_base, Duration::MAX), 0);
        }
    }
}

fn bytes_min(mtu: u16) -> u64 {
    PACKETS_MIN * PACKET_BYTES_MIN.max(mtu.into())
}

/// `bytes * part / whole`. A clock may show no time for a round trip.
fn scaled(bytes: u64, part: Duration, whole: Duration) -> u64 {
    let scaled = (u128::from(bytes) * part.as_nanos()).checked_div(whole.as_nanos());
    scaled.and_then(|it| it.try_into().ok()).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit after a start on a fast link, and then acknowledgements with these round trips in milliseconds.
    fn limit_after(round_trips: &[u64]) -> u64 {
        let mut now = Instant::now();
        let mut limit = DelayLimit::new(now, 1500);
        for &millis in [2; 6].iter().chain(round_trips) {
            let acknowledged = Acknowledged { bytes: limit.bytes(), sent_at: now };
            now += Duration::from_millis(millis);
            limit.on_acknowledged(now, acknowledged, 0, millis == 2);
        }
        limit.bytes()
    }

    #[test]
    fn single_pause_keeps_most_of_the_limit_and_a_queue_does_not() {
        let fast = limit_after(&[]);
        assert!(limit_after(&[100]) > fast / 2);
        assert!(limit_after(&[100, 100]) < fast / 20);
        assert!(limit_after(&[20, 40, 60]) < fast / 20);
    }

    #[test]
    fn limit_of_a_fast_transfer_ends_one_period_after_it() {
        let mut now = Instant::now();
        let mut limit = DelayLimit::new(now, 1500);
        let mut exchange = |limit: &mut DelayLimit, bytes, is_reached| {
            limit.release_unused(now, 0);
            let acknowledged = Acknowledged { bytes, sent_at: now };
            now += Duration::from_millis(1);
            limit.on_acknowledged(now, acknowledged, 0, is_reached);
        };
        for _ in 0..8 {
            let bytes = limit.bytes();
            exchange(&mut limit, bytes, true);
        }
        let (fast, bytes) = (limit.bytes(), limit.bytes());
        exchange(&mut limit, bytes, false);
        // Heartbeats alone follow.
        (0..UNUSED_TIME_MIN.as_millis()).for_each(|_| exchange(&mut limit, 100, false));
        assert_eq!(limit.bytes(), fast);
        exchange(&mut limit, 100, false);
        assert!(limit.bytes() < 2 * bytes_min(1500), "{} of {fast}", limit.bytes());
    }

    #[test]
    fn least_limits_of_two_followers_pass_the_narrowest_link_within_an_election_timeout() {
        let millis = 2 * bytes_min(PACKET_BYTES_MAX) / NARROWEST_BYTES_PER_MILLISECOND;
        // A third of the timeout remains for the time between heartbeats, and for losses.
        assert!(millis <= 200, "{millis} ms");
    }
}
