//! Notices soon that the process of the other side has ended.

use std::future::pending;
use std::io::{ErrorKind, Result};
use std::mem::replace;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout};

use crate::reads::Reads;
use crate::tcp_fallback::Routes;
use crate::udp_network::UdpNetwork;

/// The silence after which the port is probed first. Each further probe waits twice as long as the one
/// before it, up to the longest pause.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(800);
/// Messages at a longer interval than the first pause are expected at the same one again, and are overdue after this
/// margin. The pause is not longer than the second limit for that.
const OVERDUE_MARGIN: Duration = Duration::from_millis(5);
const EXPECTED_PAUSE_MAX: Duration = Duration::from_millis(70);
/// Longer than a round trip within a cluster.
const REPORT_TIME_MAX: Duration = Duration::from_millis(250);
/// For the response to a ping, in addition to two round trips. QUIC delays an acknowledgement by 25 ms at most.
const PING_TIME: Duration = Duration::from_millis(40);
/// Too short for a packet of QUIC: an endpoint drops it.
const PROBE: [u8; 1] = [0];

/// Watches the UDP port of the other side of a connection.
///
/// QUIC notices a process that was killed only after its idle timeout. The system of that process knows
/// it at once, and responds to packets for the port with an ICMP message. The socket of an endpoint
/// serves all peers and does not return such messages; one that is connected to a single port does.
/// Where a firewall drops the messages, the idle timeout remains.
///
/// A proxy or a translation of addresses on the way may accept packets of the connection only, and
/// report the port as closed for all others, and a single report may be wrong. The caller finds that out:
/// with [`PortWatch::is_reliable`] while the other side is known to run, and with [`PortWatch::responds`]
/// after a report.
#[derive(Debug)]
pub struct PortWatch {
    network: UdpNetwork,
    routes: Routes,
    remote: SocketAddr,
    /// Opened when the other side is silent for the first time; never in a simulation.
    socket: Option<UdpSocket>,
}

impl PortWatch {
    /// Watches this port. Sends nothing yet.
    #[must_use]
    pub fn new(network: &UdpNetwork, remote: SocketAddr) -> Self {
        Self { network: network.clone(), routes: Routes::ONLY_UDP, remote, socket: None }
    }

    /// For a connection that an endpoint with these routes has dialled. While it uses TCP, the TCP port is watched:
    /// a firewall reports the UDP port as closed then either always or never.
    #[must_use]
    pub fn with_routes(self, routes: &Routes) -> Self {
        Self { routes: routes.clone(), ..self }
    }

    /// Probes the port of a process that runs. Returns false if it is reported as closed all the same,
    /// and true if there is no report for 250 ms.
    pub async fn is_reliable(&mut self) -> bool {
        let reported = async {
            match self.probe().await {
                Ok(()) => self.report().await,
                Err(error) if is_report(&error) => {}
                Err(_) => pending().await,
            }
        };
        timeout(REPORT_TIME_MAX, reported).await.is_err()
    }

    /// Returns when the system of the other side reports that no process receives at the port.
    /// `packets` returns a number that rises with what arrives from there: the port is probed only while
    /// it does not.
    pub async fn closed(&mut self, packets: impl Fn() -> u64) {
        self.closed_with(packets, &Reads::default()).await;
    }

    /// As [`PortWatch::closed`]. While few `reads` occur, each of them begins the pause again, so that the heartbeats of an
    /// idle cluster cause neither probes nor wake-ups. Frequent ones are only counted after each pause.
    pub(crate) async fn closed_with(&mut self, packets: impl Fn() -> u64, reads: &Reads) {
        let (mut received, mut pause) = (packets(), FIRST_PAUSE);
        let (mut last_arrival, mut is_busy) = (Instant::now(), false);
        // The pause after the next probe, if nothing arrives.
        let mut next_pause = FIRST_PAUSE * 2;
        loop {
            let (is_reported, is_read) = tokio::select! {
                biased;
                () = self.report() => (true, false),
                () = reads.next(), if !is_busy => (false, true),
                () = sleep(pause) => (false, false),
            };
            if is_read | (replace(&mut received, packets()) != received) {
                let interval = replace(&mut last_arrival, Instant::now()).elapsed();
                is_busy = !is_read || interval < FIRST_PAUSE;
                let expected = (interval + OVERDUE_MARGIN).min(EXPECTED_PAUSE_MAX);
                pause = if is_busy { FIRST_PAUSE } else { expected };
                next_pause = FIRST_PAUSE * 2;
            } else if is_reported || self.probe().await.is_err_and(|error| is_report(&error)) {
                return;
            } else {
                (pause, next_pause, is_busy) = (next_pause, (next_pause * 2).min(PAUSE_MAX), false);
            }
        }
    }

    /// Whether the process at the other side runs although its port was reported as closed. `ping` makes it
    /// send a packet on the connection, whose round trip takes `rtt`; `packets` is as for
    /// [`PortWatch::closed`].
    pub async fn responds(
        rtt: Duration,
        mut ping: impl FnMut(),
        packets: impl Fn() -> u64,
    ) -> bool {
        let time = PING_TIME + 2 * rtt;
        loop {
            let (before, began) = (packets(), Instant::now());
            ping();
            sleep(time).await;
            let has_arrived = packets() != before;
            // If the wait ends late, this process itself did not run: a packet may be waiting to be read.
            if has_arrived || began.elapsed() <= time + time / 2 {
                return has_arrived;
            }
        }
    }

    /// Sends a probe. The error of a system call can be the report on an earlier probe.
    async fn probe(&mut self) -> Result<()> {
        let simulated = self.network.simulation().map(|it| it.reports_closed(self.remote));
        if let Some(is_closed) = simulated.or_else(|| self.routes.is_tcp_port_closed(self.remote)) {
            self.socket = None;
            return if is_closed { Err(ErrorKind::ConnectionRefused.into()) } else { Ok(()) };
        }
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => connected(self.remote).await?,
        };
        self.socket.insert(socket).send(&PROBE).await.map(drop)
    }

    /// Waits for the report that the port is closed. There is none before the first probe.
    async fn report(&self) {
        let Some(socket) = &self.socket else { return pending().await };
        while !socket.recv(&mut [0]).await.is_err_and(|error| is_report(&error)) {
            sleep(FIRST_PAUSE).await;
        }
    }
}

fn is_report(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionRefused
}

async fn connected(mut remote: SocketAddr) -> Result<UdpSocket> {
    // A socket at `[::]` reports IPv4 addresses in mapped form, which a new socket of IPv6 may not reach.
    remote.set_ip(remote.ip().to_canonical());
    let any =
        if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(remote).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::udp_network::SimulatedUdp;

    #[tokio::test]
    async fn closed_port_is_reported_and_an_open_one_is_not() {
        let open = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let remote = open.local_addr().unwrap();
        let mut watch = PortWatch::new(&UdpNetwork::MACHINE, remote);
        // The port is probed, since nothing arrives from it.
        let mut probe = [0; 8];
        tokio::select! {
            () = watch.closed(|| 0) => panic!("the port is open"),
            received = open.recv(&mut probe) => assert_eq!(received.unwrap(), PROBE.len()),
        }
        drop(open);
        watch.closed(|| 0).await;
    }

    /// As a proxy that accepts the packets of one connection only.
    #[tokio::test]
    async fn port_that_accepts_one_sender_only_is_not_reliable() {
        let open = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut watch = PortWatch::new(&UdpNetwork::MACHINE, open.local_addr().unwrap());
        assert!(watch.is_reliable().await);
        let sender = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        open.connect(sender.local_addr().unwrap()).await.unwrap();
        assert!(!watch.is_reliable().await);
    }

    /// A connection with traffic costs no packets.
    #[tokio::test(start_paused = true)]
    async fn port_is_not_probed_while_packets_arrive() {
        let open = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut watch = PortWatch::new(&UdpNetwork::MACHINE, open.local_addr().unwrap());
        let packets = AtomicU64::new(0);
        let closed = watch.closed(|| packets.fetch_add(1, Ordering::Relaxed));
        assert!(timeout(FIRST_PAUSE * 8, closed).await.is_err());
        assert_eq!(open.try_recv(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        assert!(packets.into_inner() > 2);
    }

    /// Counts the probes.
    #[derive(Debug)]
    struct OpenPort(Arc<AtomicU64>);

    impl SimulatedUdp for OpenPort {
        fn bind(&self, _: SocketAddr) -> Result<Arc<dyn quinn::AsyncUdpSocket>> {
            Err(ErrorKind::Unsupported.into())
        }

        fn reports_closed(&self, _: SocketAddr) -> bool {
            self.0.fetch_add(1, Ordering::Relaxed);
            false
        }

        fn endpoint_seed(&self) -> [u8; 32] {
            [0; 32]
        }
    }

    /// The first keeps an idle cluster asleep, and the second decides how long a failover takes.
    #[tokio::test(start_paused = true)]
    async fn regular_messages_cause_no_probe_until_one_is_overdue() {
        for (interval_ms, overdue_ms, looks_max) in [(60, 66, 20), (1, 51, 2)] {
            let (probes, looks) = (Arc::new(AtomicU64::new(0)), AtomicU64::new(0));
            let network = UdpNetwork::simulated(OpenPort(Arc::clone(&probes)));
            let mut watch = PortWatch::new(&network, (Ipv4Addr::LOCALHOST, 1).into());
            let reads = Reads::default();
            let packets = || {
                looks.fetch_add(1, Ordering::Relaxed);
                reads.count()
            };
            let counts = || [&*probes, &looks].map(|count| count.swap(0, Ordering::Relaxed));
            let messages = async |count| {
                for _ in 0..count {
                    sleep(Duration::from_millis(interval_ms)).await;
                    reads.record();
                }
                tokio::task::yield_now().await;
            };
            let peer = async {
                messages(2).await;
                counts();
                messages(20).await;
                let [probed, looked] = counts();
                assert_eq!(probed, 0, "every {interval_ms} ms");
                assert!(looked <= looks_max, "{looked} wake-ups, every {interval_ms} ms");
                sleep(Duration::from_millis(overdue_ms)).await;
                assert_eq!(counts()[0], 1, "every {interval_ms} ms");
            };
            tokio::select! {
                biased;
                () = watch.closed_with(packets, &reads) => panic!("the port is open"),
                () = peer => {}
            }
        }
    }

    #[tokio::test]
    async fn mapped_address_is_probed_over_ipv4() {
        let open = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let remote = open.local_addr().unwrap();
        let mapped = SocketAddr::from((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), remote.port()));
        assert_eq!(connected(mapped).await.unwrap().peer_addr().unwrap(), remote);
    }
}
