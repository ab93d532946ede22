//! Notices that the process of a peer has ended.

use std::future::{pending, poll_fn};
use std::task::Poll;
use std::time::Duration;

use quinn::{Connection, VarInt};
use tokio::time::sleep;

use crate::port_watch::PortWatch;
use crate::reads::Reads;
use crate::tcp_fallback::Routes;
use crate::tuning::RECEIVE_WINDOW_BYTES;
use crate::udp_network::UdpNetwork;

/// How many pings in a row have no response if a peer has ended whose port is always reported as closed: about a
/// second within a cluster.
const PINGS_MAX: u32 = 25;
/// The pause between two looks at the path of a connection: quinn does not report a change.
const PATH_PAUSE: Duration = Duration::from_millis(250);

/// Why a peer counts as ended.
pub(crate) enum End {
    PortClosed,
    /// It responds to no ping after a sign that proves nothing. The network may be at fault.
    Silence,
}

/// Returns once the process at the other side of a connection has ended, if the system there reports it: by
/// closing the TCP stream, or in response to a probe of the UDP port.
pub(crate) async fn ended(
    network: &UdpNetwork,
    routes: &Routes,
    quic: &Connection,
    reads: &Reads,
) -> End {
    let packets = || quic.stats().udp_rx.datagrams;
    let mut window_bytes = RECEIVE_WINDOW_BYTES;
    // quinn sends no pings on request. But it informs the peer that the window is larger, and the peer has to
    // acknowledge that.
    let mut ping = || {
        window_bytes += 1;
        quic.set_receive_window(VarInt::from_u32(window_bytes));
    };
    if !routes.has_fallback() {
        // Otherwise the idle timeout remains.
        let Some(end) = ended_at_port(network, quic, reads, ping).await else {
            return pending().await;
        };
        return end;
    }
    let path = || (quic.remote_address(), routes.is_over_tcp(quic));
    loop {
        let watched @ (_, is_over_tcp) = path();
        let changed = async {
            while path() == watched {
                sleep(PATH_PAUSE).await;
            }
        };
        let end = if is_over_tcp {
            changed.await;
            // A peer that runs has returned to UDP, or soon has another stream.
            (!responds_to_one(quic.rtt(), &mut ping, packets).await).then_some(End::Silence)
        } else {
            // The watch of the port wakes this task with each message or pause, so that the path needs no timer.
            let is_changed =
                poll_fn(|_| if path() == watched { Poll::Pending } else { Poll::Ready(()) });
            let at_port = async {
                let end = ended_at_port(network, quic, reads, &mut ping).await;
                if end.is_none() {
                    changed.await;
                }
                end
            };
            tokio::select! {
                biased;
                () = is_changed => None,
                end = at_port => end.filter(|_| path() == watched),
            }
        };
        if let Some(end) = end {
            return end;
        }
    }
}

/// Returns once the UDP port of the other side is reported as closed, with `None` if such reports show nothing.
///
/// A report alone does not show that the process has ended: when a firewall or a translation of addresses is restarted,
/// a port may be reported as closed while the connection works. The peer has to be silent, too.
async fn ended_at_port(
    network: &UdpNetwork,
    quic: &Connection,
    reads: &Reads,
    mut ping: impl FnMut(),
) -> Option<End> {
    let mut port = PortWatch::new(network, quic.remote_address());
    let packets = || quic.stats().udp_rx.datagrams;
    loop {
        if !port.is_reliable().await {
            return (!responds_to_one(quic.rtt(), &mut ping, packets).await)
                .then_some(End::Silence);
        }
        port.closed_with(|| reads.count(), reads).await;
        if !PortWatch::responds(quic.rtt(), &mut ping, packets).await {
            return Some(End::PortClosed);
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
