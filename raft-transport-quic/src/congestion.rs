//! The congestion control of connections between peers: CUBIC, within a [limit that keeps queues short](DelayLimit).

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use quinn::congestion::{Controller, ControllerFactory, Cubic, CubicConfig};
use quinn_proto::RttEstimator;

use crate::delay_limit::{Acknowledged, DelayLimit, QUEUE_TIME_MAX};

/// A peer acknowledges after more than this many packets, or after 25 ms. A higher number would need a larger least
/// window, which a narrow link takes too long to send.
pub(crate) const ACK_EVERY_PACKETS: u32 = 2;
/// The first window of CUBIC. The other limit is lower at first.
const INITIAL_WINDOW_BYTES: u64 = 256 * 1024;

/// Makes the controller of each path.
#[derive(Debug)]
pub(crate) struct ShortQueues;

impl ControllerFactory for ShortQueues {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(Control {
            cubic: cubic(INITIAL_WINDOW_BYTES, now, mtu),
            limit: DelayLimit::new(now, mtu),
            mtu,
            acknowledged: None,
            is_window_full: false,
            in_flight: 0,
            sent_at: now,
            has_spare_packet: false,
        })
    }
}

#[derive(Clone, Debug)]
struct Control {
    /// Responds to losses, which come before delays where a queue is short.
    cubic: Cubic,
    limit: DelayLimit,
    mtu: u16,
    /// The acknowledgement that quinn is handling.
    acknowledged: Option<Acknowledged>,
    /// Whether data waited for the window at the last acknowledgement.
    is_window_full: bool,
    /// May be too high until the next acknowledgement.
    in_flight: u64,
    /// When the last packet was sent.
    sent_at: Instant,
    /// Whether one packet may exceed the window. Each acknowledgement permits that again.
    has_spare_packet: bool,
}

impl Control {
    fn window_bytes(&self) -> u64 {
        // With fewer packets in flight, the peer would delay each acknowledgement.
        let least = (u64::from(ACK_EVERY_PACKETS) + 1) * u64::from(self.mtu) + 1;
        self.cubic.window().max(least).min(self.limit.bytes())
    }

    fn is_limited_by_delay(&self) -> bool {
        self.limit.bytes() < self.cubic.window()
    }
}

impl Controller for Control {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.cubic.on_sent(now, bytes, last_packet_number);
        let before = self.in_flight;
        self.in_flight += bytes;
        self.has_spare_packet &= self.in_flight < self.window_bytes();
        self.sent_at = now;
        self.limit.release_unused(now, before);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent_at: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.cubic.on_ack(now, sent_at, bytes, app_limited || self.is_limited_by_delay(), rtt);
        let all = self.acknowledged.get_or_insert(Acknowledged { bytes: 0, sent_at });
        *all = Acknowledged { bytes: all.bytes + bytes, sent_at: all.sent_at.max(sent_at) };
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, last: Option<u64>) {
        self.cubic.on_end_acks(now, in_flight, app_limited, last);
        (self.in_flight, self.is_window_full, self.has_spare_packet) =
            (in_flight, !app_limited, true);
        if let Some(acknowledged) = self.acknowledged.take() {
            let is_reached = self.is_window_full && self.limit.bytes() <= self.cubic.window();
            self.limit.on_acknowledged(now, acknowledged, in_flight, is_reached);
        }
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent_at: Instant,
        is_persistent: bool,
        lost_bytes: u64,
    ) {
        if self.is_window_full && self.is_limited_by_delay() {
            // CUBIC has to reduce the window that has caused the loss.
            self.cubic = cubic(self.limit.bytes(), now, self.mtu);
        }
        self.cubic.on_congestion_event(now, sent_at, is_persistent, lost_bytes);
        self.in_flight = self.in_flight.saturating_sub(lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.cubic.on_mtu_update(mtu);
        self.limit.set_mtu(mtu);
    }

    /// While data waits for a full window, quinn sends no acknowledgements. If that holds on both sides, neither
    /// continues before its probe timeout. The spare packet ends that sooner, and carries a heartbeat that waits.
    fn window(&self) -> u64 {
        let (window, with_spare) = (self.window_bytes(), self.in_flight + u64::from(self.mtu) + 1);
        let is_stalled = || {
            let pause =
                tokio::time::Instant::now().into_std().saturating_duration_since(self.sent_at);
            pause > self.limit.last_round_trip().min(QUEUE_TIME_MAX)
        };
        if with_spare > window && self.has_spare_packet && is_stalled() {
            with_spare
        } else {
            window
        }
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.window_bytes()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

fn cubic(window_bytes: u64, now: Instant, mtu: u16) -> Cubic {
    let mut config = CubicConfig::default();
    config.initial_window(window_bytes);
    Cubic::new(Arc::new(config), now, mtu)
}
