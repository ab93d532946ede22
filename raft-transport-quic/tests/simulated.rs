//! The transport in virtual time, over a simulated network.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, PeerAddress, Transport};
use raft_core::{Message, NodeId};
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};
use raft_transport_quic::QuicTransport;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, timeout};

use crate::authority::Authority;
use crate::raw::{ONE, TWO, config, vote};

/// What an inbox was notified of.
#[derive(PartialEq, Eq, Debug)]
enum Event {
    Message(Box<Message>),
    HostMessage(Bytes),
    Unreachable(NodeId),
}

struct Events(mpsc::UnboundedSender<Event>);

impl Inbox for Events {
    raft_core::without! { bootstrap_fingerprint introduction deliver_introduction }

    fn deliver(&self, message: Message) {
        self.0.send(Event::Message(Box::new(message))).unwrap();
    }

    fn deliver_from_host(&self, _from: NodeId, payload: Bytes) {
        self.0.send(Event::HostMessage(payload)).unwrap();
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.0.send(Event::Unreachable(peer)).unwrap();
    }
}

fn address(node: NodeId) -> SocketAddr {
    SocketAddr::new(ip(node), 7001)
}

fn ip(node: NodeId) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(node.get()).unwrap()).into()
}

type Received = mpsc::UnboundedReceiver<Event>;

/// A node with one peer.
fn join(
    network: &LossyUdp,
    ca: &Authority,
    node: NodeId,
    peer: NodeId,
) -> (Arc<QuicTransport>, Received) {
    join_at(network, ca, node, peer, address(peer).to_string())
}

/// As [`join`], with the address under which the peer is known.
fn join_at(
    network: &LossyUdp,
    ca: &Authority,
    node: NodeId,
    peer: NodeId,
    peer_address: String,
) -> (Arc<QuicTransport>, Received) {
    let (events, received) = mpsc::unbounded_channel();
    let mut config = config(node, ca.node(node));
    (config.listen, config.network) = (address(node), network.at(ip(node)));
    let transport = QuicTransport::start(config, Arc::new(Events(events))).unwrap();
    transport.set_peers(&[PeerAddress::new(peer, peer_address)], None);
    (transport, received)
}

/// Sends messages from the first node to the second one until one arrives.
async fn connect(one: &QuicTransport, events_of_two: &mut Received) {
    let sending = async {
        let mut interval = interval(Duration::from_millis(100));
        loop {
            interval.tick().await;
            one.send(vote(ONE, TWO));
        }
    };
    let delivered = async {
        loop {
            match events_of_two.recv().await.expect("the transport runs") {
                Event::Message(message) => return message,
                Event::HostMessage(_) | Event::Unreachable(_) => {}
            }
        }
    };
    tokio::select! {
        () = sending => unreachable!("it never ends"),
        message = timeout(Duration::from_secs(60), delivered) => {
            assert_eq!(*message.expect("one arrives"), vote(ONE, TWO));
        }
    }
}

/// The first part needs handshakes, retransmissions and timers in virtual time. The second one needs the report
/// of a closed port: without it, the idle timeout of 5 seconds would end the connection.
#[tokio::test(start_paused = true)]
async fn simulated_network_carries_messages_and_reports_the_end_of_a_process() {
    let ca = Authority::new("ours");
    let conditions = Conditions {
        is_ordered: false,
        lost: 200,
        duplicated: 100,
        delay_millis: 10,
        bytes_per_second: None,
    };
    let network = LossyUdp::new(Arc::new(Shared::new(1)), conditions);
    let (one, mut events_of_one) = join(&network, &ca, ONE, TWO);
    let (two, mut events_of_two) = join(&network, &ca, TWO, ONE);
    connect(&one, &mut events_of_two).await;

    network.set_conditions(Conditions::GOOD);
    // The transport finds out first that it can rely on reports.
    assert!(timeout(Duration::from_secs(1), events_of_one.recv()).await.is_err());
    let ended = Instant::now();
    network.leave(ip(TWO));
    assert_eq!(events_of_one.recv().await, Some(Event::Unreachable(TWO)));
    assert!(ended.elapsed() < Duration::from_secs(3), "{:?}", ended.elapsed());
    drop(two);
}

/// QUIC sends data again that later data has overtaken, so that two copies may arrive before one is read.
#[tokio::test(start_paused = true)]
async fn host_messages_arrive_whole_although_their_data_arrives_twice() {
    let ca = Authority::new("ours");
    let network = LossyUdp::new(Arc::new(Shared::new(1)), Conditions::GOOD);
    let (one, _events_of_one) = join(&network, &ca, ONE, TWO);
    let (_two, mut events_of_two) = join(&network, &ca, TWO, ONE);
    connect(&one, &mut events_of_two).await;
    network.set_conditions(Conditions { is_ordered: false, delay_millis: 6, ..Conditions::GOOD });
    let (mut ticks, mut missing) = (interval(Duration::from_millis(1)), BTreeSet::new());
    for number in 0..10_000 {
        ticks.tick().await;
        let payload = Bytes::from(number.to_string());
        // Only so many are on their way at a time.
        if one.send_to_host(TWO, payload.clone()).is_ok() {
            missing.insert(payload);
        }
    }
    assert!(missing.len() > 1_000, "only {} are sent", missing.len());
    while !missing.is_empty() {
        let event = timeout(Duration::from_secs(60), events_of_two.recv()).await;
        if let Some(Event::HostMessage(it)) = event.unwrap_or_else(|_| panic!("{missing:?}")) {
            assert!(missing.remove(&it), "{it:?}");
        }
    }
}

/// As when a firewall between the nodes is restarted.
#[tokio::test(start_paused = true)]
async fn connection_survives_wrong_reports_that_its_port_is_closed() {
    let ca = Authority::new("ours");
    let network = LossyUdp::new(Arc::new(Shared::new(1)), Conditions::GOOD);
    let (one, mut events_of_one) = join(&network, &ca, ONE, TWO);
    let (_two, mut events_of_two) = join(&network, &ca, TWO, ONE);
    connect(&one, &mut events_of_two).await;
    // The transport relies on reports by then.
    assert!(timeout(Duration::from_secs(1), events_of_one.recv()).await.is_err());
    network.misreport(address(TWO));
    let lost = timeout(Duration::from_secs(60), events_of_one.recv()).await;
    assert!(lost.is_err(), "the connection was closed: {lost:?}");
    assert_eq!(one.status()[0].counts.connections, 1);
}

/// A node whose peers have names connects to them again during an outage of the name server, also to those that
/// were restarted.
#[tokio::test(start_paused = true)]
async fn last_known_address_of_a_peer_is_dialled_while_its_name_is_not_resolved() {
    const NAMES: [(NodeId, &str); 2] = [(ONE, "node-1:7001"), (TWO, "node-2:7001")];
    let ca = Authority::new("ours");
    let network = LossyUdp::new(Arc::new(Shared::new(1)), Conditions::GOOD);
    for (node, name) in NAMES {
        network.set_name(name, Some(address(node)));
    }
    let (one, mut events_of_one) = join_at(&network, &ca, ONE, TWO, NAMES[1].1.to_owned());
    let (two, mut events_of_two) = join_at(&network, &ca, TWO, ONE, NAMES[0].1.to_owned());
    connect(&one, &mut events_of_two).await;

    for (_, name) in NAMES {
        network.set_name(name, None);
    }
    network.leave(ip(TWO));
    drop(two);
    assert_eq!(events_of_one.recv().await, Some(Event::Unreachable(TWO)));
    let (_two, mut events_of_two) = join_at(&network, &ca, TWO, ONE, NAMES[0].1.to_owned());
    connect(&one, &mut events_of_two).await;
}

/// QUIC keeps a closed connection for several round trips, which could exceed the time that a node has to shut down.
#[tokio::test(start_paused = true)]
async fn nodes_that_shut_down_together_do_not_wait_for_the_end_of_their_connection() {
    let ca = Authority::new("ours");
    let conditions = Conditions { delay_millis: 500, ..Conditions::GOOD };
    let network = LossyUdp::new(Arc::new(Shared::new(1)), conditions);
    let (one, _events_of_one) = join(&network, &ca, ONE, TWO);
    let (two, mut events_of_two) = join(&network, &ca, TWO, ONE);
    connect(&one, &mut events_of_two).await;
    let began = Instant::now();
    tokio::join!(one.shutdown(), two.shutdown());
    assert!(began.elapsed() < Duration::from_millis(1100), "{:?}", began.elapsed());
}
