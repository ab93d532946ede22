//! A relay in front of a node that forwards UDP and TCP at one port number, as far as its rules permit.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raft_transport_quic::{TcpFallback, UdpNetwork};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The network of a node that is reached over TCP, too.
pub(crate) fn with_tcp_port() -> UdpNetwork {
    UdpNetwork::MACHINE.with_tcp_fallback(TcpFallback::On)
}

/// What gets through.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The largest datagram to the node, and from it.
    pub(crate) bytes_to_node: usize,
    pub(crate) bytes_from_node: usize,
    /// A stream that is open while this is false stays open, and never carries a byte again.
    pub(crate) tcp: bool,
}

impl Rules {
    pub(crate) const OPEN: Self = Self { bytes_to_node: 1472, bytes_from_node: 1472, tcp: true };
    pub(crate) const NO_UDP: Self = Self { bytes_to_node: 0, bytes_from_node: 0, tcp: true };
    pub(crate) const SMALL_MTU: Self =
        Self { bytes_to_node: 1172, bytes_from_node: 1172, tcp: true };
    pub(crate) const CLOSED: Self = Self { tcp: false, ..Self::NO_UDP };
}

pub(crate) struct Firewall {
    pub(crate) address: SocketAddr,
    rules: watch::Sender<Rules>,
    streams: Arc<AtomicUsize>,
    /// The task of each protocol. Its port is closed when that ends.
    pub(crate) udp: JoinSet<()>,
    pub(crate) tcp: JoinSet<()>,
}

impl Firewall {
    /// Must be called inside a runtime.
    pub(crate) fn before(node: SocketAddr, rules: Rules) -> Self {
        let (udp, tcp) = loop {
            let tcp = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            if let Ok(udp) = std::net::UdpSocket::bind(tcp.local_addr().unwrap()) {
                break (udp, tcp);
            }
        };
        udp.set_nonblocking(true).unwrap();
        tcp.set_nonblocking(true).unwrap();
        let (udp, tcp) = (UdpSocket::from_std(udp).unwrap(), TcpListener::from_std(tcp).unwrap());
        let (address, rules) = (tcp.local_addr().unwrap(), watch::Sender::new(rules));
        let streams = Arc::default();
        let udp = JoinSet::from_iter([forward_udp(Arc::new(udp), node, rules.subscribe())]);
        let tcp = forward_tcp(tcp, node, rules.subscribe(), Arc::clone(&streams));
        Self { address, rules, streams, udp, tcp: JoinSet::from_iter([tcp]) }
    }

    pub(crate) fn set(&self, rules: Rules) {
        self.rules.send_replace(rules);
    }

    /// The TCP connections that it has accepted.
    pub(crate) fn streams(&self) -> usize {
        self.streams.load(Ordering::Relaxed)
    }
}

async fn forward_udp(outer: Arc<UdpSocket>, node: SocketAddr, rules: watch::Receiver<Rules>) {
    let (mut inner, mut tasks, mut datagram) = (BTreeMap::new(), JoinSet::new(), vec![0; 65_536]);
    while let Ok((bytes, from)) = outer.recv_from(&mut datagram).await {
        if bytes > rules.borrow().bytes_to_node {
            continue;
        }
        let socket = inner.entry(from).or_insert_with(|| {
            let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            socket.set_nonblocking(true).unwrap();
            let socket = Arc::new(UdpSocket::from_std(socket).unwrap());
            let (inner, outer, rules) = (Arc::clone(&socket), Arc::clone(&outer), rules.clone());
            tasks.spawn(async move {
                let mut datagram = vec![0; 65_536];
                while let Ok(bytes) = inner.recv(&mut datagram).await {
                    if bytes <= rules.borrow().bytes_from_node {
                        let _ = outer.send_to(&datagram[..bytes], from).await;
                    }
                }
            });
            socket
        });
        let _ = socket.send_to(&datagram[..bytes], node).await;
    }
}

async fn forward_tcp(
    listener: TcpListener,
    node: SocketAddr,
    rules: watch::Receiver<Rules>,
    streams: Arc<AtomicUsize>,
) {
    let mut tasks = JoinSet::new();
    while let Ok((mut outer, _)) = listener.accept().await {
        streams.fetch_add(1, Ordering::Relaxed);
        let mut rules = rules.clone();
        tasks.spawn(async move {
            let Ok(mut inner) = TcpStream::connect(node).await else { return };
            let _ = (outer.set_nodelay(true), inner.set_nodelay(true));
            tokio::select! {
                biased;
                _ = rules.wait_for(|rules| !rules.tcp) => {}
                _ = copy_bidirectional(&mut outer, &mut inner) => return,
            }
            pending::<()>().await;
        });
    }
}
