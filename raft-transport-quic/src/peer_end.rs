//! Notices that the process of a peer has ended.

use std::future::pending;
use std::time::Duration;

use quinn::{Connection, VarInt};

use crate::port_watch::PortWatch;
use crate::tuning::RECEIVE_WINDOW_BYTES;
use crate::udp_network::UdpNetwork;

/// How many pings in a row have no response if a peer has ended whose port is always reported as closed: about a
/// second within a cluster.
const PINGS_MAX: u32 = 20;

/// Returns once the process at the other side of a connection has ended, if the system there reports it.
///
/// A report alone does not show that: when a firewall or a translation of addresses is restarted, a port may be
/// reported as closed while the connection works. The peer has to be silent, too.
pub(crate) async fn ended(network: &UdpNetwork, quic: &Connection) {
    let mut port = PortWatch::new(network, quic.remote_address());
    let packets = || quic.stats().udp_rx.datagrams;
    let mut window_bytes = RECEIVE_WINDOW_BYTES;
    // quinn sends no pings on request. But it informs the peer that the window is larger, and the peer has to
    // acknowledge that.
    let mut ping = || {
        window_bytes += 1;
        quic.set_receive_window(VarInt::from_u32(window_bytes));
    };
    loop {
        if !port.is_reliable().await {
            if responds_to_one(quic.rtt(), &mut ping, packets).await {
                // The idle timeout remains.
                return pending().await;
            }
            return;
        }
        port.closed(packets).await;
        if !PortWatch::responds(quic.rtt(), &mut ping, packets).await {
            return;
        }
    }
}

/// Whether the peer responds to one of [`PINGS_MAX`] pings. The report is no evidence of its end, and a few packets
/// may be lost. The parameters are those of [`PortWatch::responds`].
async fn responds_to_one(rtt: Duration, mut ping: impl FnMut(), packets: impl Fn() -> u64) -> bool {
    for _ in 0..PINGS_MAX {
        if PortWatch::responds(rtt, &mut ping, &packets).await {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// As behind a proxy that accepts packets of the connection only.
    #[tokio::test(start_paused = true)]
    async fn peer_whose_port_is_always_reported_as_closed_may_be_silent_for_half_a_second() {
        for (silence_ms, responds) in [(0, true), (500, true), (5_000, false)] {
            let began = Instant::now();
            let silence = Duration::from_millis(silence_ms);
            let packets = || u64::from(began.elapsed() > silence);
            assert_eq!(
                responds_to_one(Duration::ZERO, || {}, packets).await,
                responds,
                "{silence_ms}"
            );
        }
    }
}
