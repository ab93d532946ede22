//! Nodes between which UDP does not get through.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use quinn::Endpoint;
use raft_core::ports::{PeerAddress, Transport};
use raft_transport_quic::tls::{Protocol, server_config};
use raft_transport_quic::{
    PeerStatus, PortCheck, QuicConfig, QuicTransport, TcpFallback, TcpFinding, UdpFinding,
    UdpNetwork,
};
use tokio::time::{interval, timeout};

use crate::authority::Authority;
use crate::firewall::{Firewall, Rules};
use crate::raw::{Counting, ONE, TWO, WAIT_MAX, config, configure, start, vote};

/// Node 1 dials node 2 through a firewall. Node 2 has no address of node 1.
struct Pair {
    nodes: [(Arc<QuicTransport>, Arc<Counting>); 2],
    firewall: Firewall,
}

impl Pair {
    /// A dial or a connection that stalls is not replaced by another one during a test.
    fn start(rules: Rules) -> Self {
        Self::start_with(rules, |_| {})
    }

    fn start_with(rules: Rules, change: impl Fn(&mut QuicConfig)) -> Self {
        let ca = Authority::new("ours");
        let nodes = [ONE, TWO].map(|node| {
            let (mut config, inbox) = (config(node, ca.node(node)), Arc::new(Counting::default()));
            (config.handshake_timeout, config.idle_timeout) = (2 * WAIT_MAX, 2 * WAIT_MAX);
            change(&mut config);
            (QuicTransport::start(config, inbox.clone()).unwrap(), inbox)
        });
        let firewall = Firewall::before(nodes[1].0.local_addr(), rules);
        configure(&nodes[1].0, ONE);
        nodes[0].0.set_peers(&[PeerAddress::new(TWO, firewall.address.to_string())], None);
        Self { nodes, firewall }
    }

    fn statuses(&self) -> [PeerStatus; 2] {
        self.nodes.each_ref().map(|(transport, _)| transport.status().remove(0))
    }

    /// Sends messages in both directions until the condition holds.
    async fn send_until(&self, what: &str, mut is_met: impl FnMut() -> bool) {
        let mut ticks = interval(Duration::from_millis(10));
        let sending = async {
            while !is_met() {
                self.nodes[0].0.send(vote(ONE, TWO));
                self.nodes[1].0.send(vote(TWO, ONE));
                ticks.tick().await;
            }
        };
        let sent = timeout(WAIT_MAX / 3, sending).await;
        assert!(sent.is_ok(), "no {what}: {:?}", self.statuses());
    }

    /// Waits until both nodes use a protocol, and messages get through in both directions on their first connection.
    async fn expect(&self, is_over_tcp: bool) {
        let is_so = |status: &PeerStatus| status.connected && status.is_over_tcp == is_over_tcp;
        self.send_until("change of the protocol", || self.statuses().iter().all(is_so)).await;
        let [to_two, to_one] = self.statuses().map(|status| status.counts.messages_sent);
        let received = |place: usize| self.nodes[place].1.messages() as u64;
        self.send_until("messages", || received(0) > to_one && received(1) > to_two).await;
        assert_eq!(self.statuses().map(|status| status.counts.connections), [1, 1]);
    }
}

const OBSTACLES: [Rules; 5] = [
    Rules::NO_UDP,
    Rules::SMALL_MTU,
    Rules { bytes_to_node: 0, ..Rules::OPEN },
    Rules { bytes_from_node: 0, ..Rules::OPEN },
    Rules { bytes_from_node: 1172, ..Rules::OPEN },
];

/// Runs a test with each of the obstacles, at the same time.
async fn with_each_obstacle<F: Future<Output = ()> + Send + 'static>(test: impl Fn(Rules) -> F) {
    OBSTACLES.into_iter().map(test).collect::<tokio::task::JoinSet<()>>().join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_dial_gets_through_over_tcp_and_its_connection_returns_to_udp() {
    with_each_obstacle(|rules| async move {
        let pair = Pair::start(rules);
        pair.expect(true).await;
        pair.firewall.set(Rules::OPEN);
        pair.expect(false).await;
        pair.firewall.set(Rules { tcp: false, ..Rules::OPEN });
        pair.expect(false).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_goes_on_over_tcp_when_udp_fails_later() {
    with_each_obstacle(|rules| async move {
        let pair = Pair::start(Rules::OPEN);
        pair.expect(false).await;
        pair.firewall.set(rules);
        pair.expect(true).await;
    })
    .await;
}

/// TCP itself would take as long as the partition to send again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_that_stalls_is_replaced() {
    let pair = Pair::start(Rules::NO_UDP);
    pair.expect(true).await;
    let streams = pair.firewall.streams();
    pair.firewall.set(Rules::CLOSED);
    pair.send_until("second stream", || pair.firewall.streams() > streams).await;
    pair.firewall.set(Rules::NO_UDP);
    let received = pair.nodes[1].1.messages();
    pair.send_until("messages", || pair.nodes[1].1.messages() > received).await;
}

/// Nothing reports the UDP port as closed, and the idle timeout is long.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn end_of_a_peer_is_noticed_by_the_end_of_its_stream() {
    let mut pair = Pair::start(Rules::NO_UDP);
    pair.expect(true).await;
    pair.firewall = Firewall::before(pair.nodes[1].0.local_addr(), Rules::CLOSED);
    pair.send_until("loss", || pair.statuses().iter().all(|status| !status.connected)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_the_fallback_neither_dials_nor_binds_tcp() {
    let pair = Pair::start_with(Rules::NO_UDP, |config| {
        config.network = UdpNetwork::MACHINE.with_tcp_fallback(TcpFallback::Off);
        config.handshake_timeout = Duration::from_millis(500);
    });
    pair.send_until("failed dial", || pair.statuses()[0].counts.failed_dials > 0).await;
    assert_eq!(pair.firewall.streams(), 0);
    let found = PortCheck::of(pair.nodes[1].0.local_addr()).await.unwrap();
    assert_eq!((found.udp, found.tcp), (UdpFinding::Passes, TcpFinding::Refused));
}

/// The certificate of a peer may be checked against that address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_comes_from_the_address_that_the_node_listens_at() {
    let own = Ipv4Addr::new(127, 0, 0, 5);
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::new(127, 0, 0, 6), 0)).await.unwrap();
    let mut config = config(ONE, Authority::new("ours").node(ONE));
    config.listen = SocketAddr::from((own, 0));
    let one = QuicTransport::start(config, Arc::new(Counting::default())).unwrap();
    one.set_peers(&[PeerAddress::new(TWO, listener.local_addr().unwrap().to_string())], None);
    let (_, from) = timeout(WAIT_MAX, listener.accept()).await.unwrap().unwrap();
    assert_eq!(from.ip(), own);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_whose_tcp_port_is_taken_starts_and_one_that_stops_frees_it() {
    let ca = Authority::new("ours");
    // No other test uses this address.
    let taken = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 7), 0)).unwrap();
    let mut config = config(ONE, ca.node(ONE));
    config.listen = taken.local_addr().unwrap();
    let start = || QuicTransport::start(config.clone(), Arc::new(Counting::default())).unwrap();
    let one = start();
    let found = PortCheck::of(one.local_addr()).await.unwrap();
    assert_eq!((found.udp, found.tcp), (UdpFinding::Passes, TcpFinding::NoNode));
    one.shutdown().await;
    drop(taken);
    let again = start();
    assert_eq!(PortCheck::of(again.local_addr()).await.unwrap().tcp, TcpFinding::Passes);
    again.shutdown().await;
    TcpListener::bind(config.listen).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_tells_blocked_udp_a_small_mtu_and_a_stopped_node_apart() {
    let ca = Authority::new("ours");
    let (node, _) = start(ONE, ca.node(ONE));
    let behind = |rules| Firewall::before(node.local_addr(), rules);
    let [open, blocked, small] = [Rules::OPEN, Rules::NO_UDP, Rules::SMALL_MTU].map(behind);
    // Like a node of release 0.1.1, it knows nothing of probes. No other test uses these addresses.
    let tls = server_config(&ca.node(TWO), Protocol::Peer).unwrap();
    let earlier = Endpoint::server(tls, (Ipv4Addr::new(127, 0, 0, 8), 0).into()).unwrap();
    let earlier_address = earlier.local_addr().unwrap();
    let stopped = SocketAddr::from((Ipv4Addr::new(127, 0, 0, 9), earlier_address.port()));
    let checks = [
        (open.address, UdpFinding::Passes, TcpFinding::Passes),
        (blocked.address, UdpFinding::Silent, TcpFinding::Passes),
        (small.address, UdpFinding::SmallMtu, TcpFinding::Passes),
        (earlier_address, UdpFinding::Passes, TcpFinding::Refused),
        (stopped, UdpFinding::Refused, TcpFinding::Refused),
    ];
    for (check, udp, tcp) in
        checks.map(|(at, udp, tcp)| (tokio::spawn(PortCheck::of(at)), udp, tcp))
    {
        let found = check.await.unwrap().unwrap();
        assert_eq!((found.udp, found.tcp), (udp, tcp));
    }
}
