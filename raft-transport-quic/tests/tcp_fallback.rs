//! Nodes between which UDP does not get through.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use quinn::Endpoint;
use raft_core::ports::Transport;
use raft_transport_quic::tls::{Protocol, SERVER_NAME, client_config, server_config};
use raft_transport_quic::{
    PeerStatus, PortCheck, PortWatch, QuicConfig, QuicTransport, TcpFallback, TcpFinding,
    UdpFinding, UdpNetwork,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::{interval, timeout};

use crate::authority::Authority;
use crate::firewall::{Firewall, Rules, with_tcp_port};
use crate::raw::{Counting, ONE, TWO, WAIT_MAX, config, configure, set_peer, start_with, vote};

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
            let mut config = config(node, ca.node(node));
            (config.handshake_timeout, config.idle_timeout) = (2 * WAIT_MAX, 2 * WAIT_MAX);
            config.network = with_tcp_port();
            change(&mut config);
            start_with(config)
        });
        let firewall = Firewall::before(nodes[1].0.local_addr(), rules);
        configure(&nodes[1].0, ONE);
        set_peer(&nodes[0].0, TWO, firewall.address);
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

/// Starts node 1 with a TCP port. Its peer is node 2.
fn start_with_tcp_port(ca: &Authority) -> Arc<QuicTransport> {
    let mut config = config(ONE, ca.node(ONE));
    (config.network, config.handshake_timeout) = (with_tcp_port(), WAIT_MAX);
    let (node, _) = start_with(config);
    configure(&node, TWO);
    node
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

/// As a program that was written for release 0.1.1 may.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_can_bind_the_tcp_port_of_a_transport_with_default_settings() {
    for network in [None, Some(UdpNetwork::default())] {
        let mut config = config(ONE, Authority::new("ours").node(ONE));
        // No other test uses this address.
        config.listen = SocketAddr::from((Ipv4Addr::new(127, 0, 0, 10), 0));
        config.network = network.unwrap_or(config.network);
        let (one, _) = start_with(config);
        TcpListener::bind(one.local_addr()).unwrap();
    }
}

/// The system gives out the ports of the two protocols independently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_does_not_take_the_datagrams_of_a_udp_port_with_the_same_number() {
    let ca = Authority::new("ours");
    let node = start_with_tcp_port(&ca);
    // No other test uses this address.
    let over_udp = Endpoint::client((Ipv4Addr::new(127, 0, 0, 11), 0).into()).unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(over_udp.local_addr().unwrap()).unwrap();
    let mut stream = socket.connect(node.local_addr()).await.unwrap();
    stream.write_all(b"raft-dial/1\n").await.unwrap();
    stream.read_exact(&mut [0; 12]).await.unwrap();

    let tls = client_config(&ca.node(TWO), Protocol::Peer).unwrap();
    let connecting = over_udp.connect_with(tls, node.local_addr(), SERVER_NAME).unwrap();
    let mut ignored = Vec::new();
    tokio::select! {
        connected = connecting => drop(connected.unwrap()),
        _ = stream.read_to_end(&mut ignored) => panic!("no response while the stream was open"),
    }
}

/// A client would give up a node that only pauses where UDP is rejected, and wait for one that has ended where UDP
/// is dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_of_a_connection_over_tcp_reports_the_tcp_port() {
    let ca = Authority::new("ours");
    let node = start_with_tcp_port(&ca);
    let tls = client_config(&ca.node(TWO), Protocol::Peer).unwrap();
    let network = UdpNetwork::MACHINE;
    let (port, routes) =
        network.client_endpoint_with_routes((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let watch = async |at| {
        let attempt = || port.connect_with(tls.clone(), at, SERVER_NAME).unwrap();
        let connection = routes.connect(at, attempt).await.unwrap();
        (PortWatch::new(&network, at).with_routes(&routes), connection)
    };
    let [mut rejects, mut drops] =
        [(); 2].map(|()| Firewall::before(node.local_addr(), Rules::NO_UDP));
    rejects.udp.shutdown().await;
    assert!(watch(rejects.address).await.0.is_reliable().await);

    let (mut watched, _connection) = watch(drops.address).await;
    drops.tcp.shutdown().await;
    timeout(WAIT_MAX / 3, watched.closed(|| 0)).await.unwrap();
}

/// Nodes of release 0.1.1 refuse TCP, and may pause.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_tcp_port_is_not_reported_for_a_node_that_was_never_reached_there() {
    let mut silent = Firewall::before((Ipv4Addr::LOCALHOST, 1).into(), Rules::NO_UDP);
    silent.tcp.shutdown().await;
    let tls = client_config(&Authority::new("ours").node(TWO), Protocol::Peer).unwrap();
    let network = UdpNetwork::MACHINE;
    let (port, routes) =
        network.client_endpoint_with_routes((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let _connecting = port.connect_with(tls, silent.address, SERVER_NAME).unwrap();
    let mut watched = PortWatch::new(&network, silent.address).with_routes(&routes);
    assert!(timeout(Duration::from_secs(1), watched.closed(|| 0)).await.is_err());
}

/// The certificate of a peer may be checked against that address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_comes_from_the_address_that_the_node_listens_at() {
    let own = Ipv4Addr::new(127, 0, 0, 5);
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::new(127, 0, 0, 6), 0)).await.unwrap();
    let mut config = config(ONE, Authority::new("ours").node(ONE));
    config.listen = SocketAddr::from((own, 0));
    let (one, _) = start_with(config);
    set_peer(&one, TWO, listener.local_addr().unwrap());
    let (_, from) = timeout(WAIT_MAX, listener.accept()).await.unwrap().unwrap();
    assert_eq!(from.ip(), own);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_whose_tcp_port_is_taken_starts_and_one_that_stops_frees_it() {
    let ca = Authority::new("ours");
    // No other test uses this address.
    let taken = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 7), 0)).unwrap();
    let mut config = config(ONE, ca.node(ONE));
    (config.listen, config.network) = (taken.local_addr().unwrap(), with_tcp_port());
    let start = || start_with(config.clone()).0;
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
    let node = start_with_tcp_port(&ca);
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
