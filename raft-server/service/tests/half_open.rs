//! Handshakes that never complete.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use quinn::{Connecting, Endpoint};
use raft_server_client::{Client, ClientConfig};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::within;
use raft_server_fixtures::tls::Issuer;
use raft_transport_quic::tls::{Protocol, SERVER_NAME, client_config};

use super::cluster::{CONNECTIONS_MAX, Cluster};
use super::single::SingleNode;

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Forwards the packets of an unauthenticated endpoint to the node, and in the other direction only
/// Retry packets: the handshake begins and never completes.
struct Relay(Arc<UdpSocket>);

/// A packet that the node has sent.
#[derive(PartialEq, Eq)]
enum FromNode {
    /// It requests that the client confirms its address.
    Retry,
    Handshake,
}

/// A handshake that does not complete.
struct Stalled {
    _relay: Relay,
    _connecting: Connecting,
    from_node: Receiver<FromNode>,
}

impl Stalled {
    fn begin(endpoint: &Endpoint, node: SocketAddr) -> Self {
        let (sender, from_node) = channel();
        let relay = Relay::new(node, endpoint.local_addr().unwrap(), sender);
        let at = relay.0.local_addr().unwrap();
        let config = client_config(&Issuer::new().client(), Protocol::Client).unwrap();
        let connecting = endpoint.connect_with(config, at, SERVER_NAME).unwrap();
        Self { _relay: relay, _connecting: connecting, from_node }
    }

    /// Waits until the handshake has begun. Returns how often the client had to confirm its address before.
    fn retries(&self) -> usize {
        let packets = std::iter::repeat_with(|| self.from_node.recv_timeout(WAIT_MAX).unwrap());
        packets.take_while(|packet| *packet == FromNode::Retry).count()
    }
}

impl Relay {
    fn new(node: SocketAddr, endpoint: SocketAddr, from_node: Sender<FromNode>) -> Self {
        let relay = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let socket = Arc::clone(&relay);
        std::thread::spawn(move || {
            let mut packet = [0; 65_536];
            while let Ok((bytes, from)) = socket.recv_from(&mut packet) {
                match bytes {
                    // Sent at the end of the test.
                    0 => return,
                    _ if from != node => drop(socket.send_to(&packet[..bytes], node)),
                    _ if is_retry(packet[0]) => {
                        drop(socket.send_to(&packet[..bytes], endpoint));
                        drop(from_node.send(FromNode::Retry));
                    }
                    _ => drop(from_node.send(FromNode::Handshake)),
                }
            }
        });
        Self(relay)
    }
}

/// Whether this is the first byte of a Retry packet (RFC 9000 §17.2.5).
const fn is_retry(first_byte: u8) -> bool {
    first_byte & 0xf0 == 0xf0
}

impl Drop for Relay {
    fn drop(&mut self) {
        let _ = self.0.send_to(&[], self.0.local_addr().unwrap());
    }
}

/// A handshake can begin without a certificate. Handshakes that do not complete must not exhaust
/// the limit on connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_open_handshakes_do_not_count_as_connections() {
    let cluster = Cluster::led().await;
    let node = cluster.members[0].api.address();
    let unauthenticated = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let stalled: Vec<_> =
        (0..CONNECTIONS_MAX).map(|_| Stalled::begin(&unauthenticated, node)).collect();
    tokio::task::block_in_place(|| stalled.iter().for_each(|begun| assert_eq!(begun.retries(), 0)));
    let mut config = ClientConfig::new(vec![node.to_string()], cluster.issuer.client());
    // Shorter than the handshake timeout of the node.
    config.timeout = Duration::from_secs(3);
    let client = Client::new(config).unwrap();
    within(client.status_of(&node.to_string())).await.unwrap();
    drop(stalled);
}

/// Packets with forged source addresses cost a node little: it responds to further ones with a small packet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_are_confirmed_while_half_of_the_handshakes_are_in_progress() {
    let node = SingleNode::with(|config| config.handshakes_max = 4).await;
    let unauthenticated = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let mut stalled = Vec::new();
    for retries in [0, 0, 1, 1] {
        let next = Stalled::begin(&unauthenticated, node.api.address());
        assert_eq!(tokio::task::block_in_place(|| next.retries()), retries, "{}", stalled.len());
        stalled.push(next);
    }
}

/// The first connections of a node have large buffers. Handshakes without a certificate must not take their places.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_open_handshakes_do_not_reduce_the_buffers_of_clients() {
    const LARGE_MAX: usize = 64;
    let node = SingleNode::start().await;
    let address = node.api.address();
    let unauthenticated = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let stalled: Vec<_> =
        (0..LARGE_MAX).map(|_| Stalled::begin(&unauthenticated, address)).collect();
    tokio::task::block_in_place(|| stalled.iter().for_each(|begun| assert_eq!(begun.retries(), 0)));

    let identity = node.issuer.client();
    let mut connections = Vec::new();
    for number in 0..=LARGE_MAX {
        let (client, hello) = RawClient::open(address, &identity).await;
        assert_eq!(hello.in_flight_max, if number < LARGE_MAX { 1024 } else { 32 });
        connections.push(client);
    }
}
