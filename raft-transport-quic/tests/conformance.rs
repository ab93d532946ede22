//! The conformance suite of transports.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::ports::{Inbox, PeerAddress};
use raft_core::{ClusterId, NodeId};
use raft_testkit::suite::transport::{TestNode, TransportFactory, WAIT_MAX, peer_rules};
use raft_transport_quic::{QuicConfig, QuicTransport};
use tokio::runtime::Runtime;

use crate::authority::{Authority, CLUSTER};
use crate::firewall::{Firewall, Rules, with_tcp_port};

/// Starts nodes on the loopback interface, on ports that the system chooses.
struct Loopback {
    authority: Authority,
    runtime: Runtime,
    /// No other test binds this address, and so none takes the port of a node that is stopped.
    ip: Ipv4Addr,
    addresses: BTreeMap<NodeId, SocketAddr>,
    /// Sockets of nodes that are not started. They receive packets and send none.
    silent: Vec<UdpSocket>,
    made: Instant,
    /// What nodes are dialled through, by their addresses, if UDP is blocked.
    firewalls: Option<BTreeMap<SocketAddr, Firewall>>,
}

impl Loopback {
    fn new() -> Self {
        // Tests run in processes of their own, which share no counter.
        let ip = Ipv4Addr::new(127, fastrand::u8(1..), fastrand::u8(..), fastrand::u8(1..255));
        let runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = { runtime }.worker_threads(2).enable_all().build().unwrap();
        let authority = Authority::new("test authority");
        let made = Instant::now();
        Self {
            authority,
            runtime,
            ip,
            addresses: BTreeMap::new(),
            silent: Vec::new(),
            made,
            firewalls: None,
        }
    }

    fn without_udp() -> Self {
        Self { firewalls: Some(BTreeMap::new()), ..Self::new() }
    }
}

impl TransportFactory for Loopback {
    type Transport = QuicTransport;

    const CLUSTER: ClusterId = CLUSTER;
    /// The default of [`QuicConfig`].
    const SNAPSHOTS_INCOMING_MAX: usize = 2;
    /// Its idle timeout is 5 seconds.
    const PATIENCE: Duration = Duration::from_secs(15);

    fn start(&mut self, test_node: TestNode, inbox: Arc<dyn Inbox>) -> Arc<QuicTransport> {
        let node = test_node.node;
        let any_port = SocketAddr::from((self.ip, 0));
        let listen = self.addresses.get(&node).copied().unwrap_or(any_port);
        let mut config = QuicConfig::new(CLUSTER, node, listen, self.authority.node(node));
        if self.firewalls.is_some() {
            config.network = with_tcp_port();
        }
        config.incarnation = test_node.incarnation;
        config.bootstrap_fingerprint = test_node.bootstrap_fingerprint;
        let _inside = self.runtime.enter();
        let started = Instant::now();
        let transport = loop {
            match QuicTransport::start(config.clone(), inbox.clone()) {
                Ok(transport) => break transport,
                // quinn closes the socket of an earlier transport shortly after its last
                // connection.
                Err(error) => assert!(started.elapsed() < WAIT_MAX, "{error}"),
            }
            std::thread::yield_now();
        };
        self.addresses.insert(node, transport.local_addr());
        transport
    }

    fn now(&mut self) -> Duration {
        self.made.elapsed()
    }

    fn address(&mut self, node: NodeId) -> PeerAddress {
        let silent = &mut self.silent;
        let address = self.addresses.entry(node).or_insert_with(|| {
            let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let address = socket.local_addr().unwrap();
            silent.push(socket);
            address
        });
        let Some(firewalls) = &mut self.firewalls else {
            return PeerAddress::new(node, address.to_string());
        };
        let _inside = self.runtime.enter();
        let firewall =
            firewalls.entry(*address).or_insert_with(|| Firewall::before(*address, Rules::NO_UDP));
        PeerAddress::new(node, firewall.address.to_string())
    }

    fn move_to_new_address(&mut self, node: NodeId) {
        self.addresses.remove(&node);
    }

    fn stop(&mut self, transport: Arc<QuicTransport>) {
        self.runtime.block_on(transport.shutdown());
    }
}

raft_testkit::transport_suite!(
    Loopback::new();
    messages, many_groups, peers, host_messages, snapshots, bootstrap, admission, priority, incoming_limit
);

mod over_tcp {
    use super::Loopback;

    raft_testkit::transport_suite!(
        Loopback::without_udp();
        messages, many_groups, peers, host_messages, snapshots, bootstrap, admission, priority, incoming_limit
    );
}

#[test]
fn configured_fingerprint_replaces_that_of_the_inbox() {
    peer_rules::configured_fingerprint_replaces_that_of_the_inbox(Loopback::new());
}
