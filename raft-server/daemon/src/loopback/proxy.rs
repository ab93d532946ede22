//! UDP proxies in front of nodes on this machine, whose traffic can be cut: for tests and benchmarks.
//!
//! Nothing listens at the TCP port of a proxy, so the fallback to TCP does not get around a cut.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use tokio::net::UdpSocket;
use tokio::task::JoinSet;

/// The largest UDP datagram.
const DATAGRAM_BYTES_MAX: usize = 65_507;

/// The conditions of the network between the nodes of a cluster.
pub trait LinkConditions: fmt::Debug + Send + Sync {
    /// Returns the delay of each copy of a datagram that arrives: none if it is lost, two if it is
    /// duplicated. `from` and `to` are the places of the nodes, from zero.
    fn deliveries(&self, from: usize, to: usize, bytes: usize) -> Vec<Duration>;
}

/// Every datagram arrives once, at once.
#[derive(Debug)]
struct Undisturbed;

impl LinkConditions for Undisturbed {
    fn deliveries(&self, _from: usize, _to: usize, _bytes: usize) -> Vec<Duration> {
        vec![Duration::ZERO]
    }
}

/// The proxies in front of all nodes of a cluster.
#[derive(Debug)]
pub struct LoopbackProxies {
    /// Each with the address at which its node listens, and from which it sends.
    proxies: Vec<(SocketAddr, LoopbackProxy)>,
}

impl LoopbackProxies {
    /// Starts a proxy for each node: the others reach it at the first address, and it listens at the
    /// second one.
    ///
    /// # Errors
    /// When an address is in use.
    pub async fn start(nodes: &[(SocketAddr, SocketAddr)]) -> io::Result<Self> {
        Self::start_with(nodes, Arc::new(Undisturbed)).await
    }

    /// As [`LoopbackProxies::start`], with a network of these conditions.
    ///
    /// # Errors
    /// When an address is in use.
    pub async fn start_with(
        nodes: &[(SocketAddr, SocketAddr)],
        conditions: Arc<dyn LinkConditions>,
    ) -> io::Result<Self> {
        let places = nodes.iter().zip(0..).map(|(&(_, node), place)| (node, place)).collect();
        let network = Arc::new(Network { places, conditions });
        let mut proxies = Vec::with_capacity(nodes.len());
        for &(listen, node) in nodes {
            proxies.push((node, LoopbackProxy::start(listen, node, &network).await?));
        }
        Ok(Self { proxies })
    }

    /// Cuts the traffic between the node at a place, from zero, and the others, or ends the cut.
    pub fn cut(&self, place: usize, is_cut: bool) {
        let own = self.proxies[place].0;
        for (at, (_, proxy)) in self.proxies.iter().enumerate() {
            if at == place {
                proxy.cut_all(is_cut);
            } else {
                proxy.cut(own, is_cut);
            }
        }
    }

    /// The bytes that were forwarded between the node at a place and the others, whichever of them
    /// dialled.
    #[must_use]
    pub fn forwarded_bytes(&self, place: usize) -> u64 {
        let own = self.proxies[place].0;
        let bytes = self.proxies.iter().enumerate().map(|(at, (_, proxy))| {
            if at == place { proxy.forwarded_bytes() } else { proxy.forwarded_bytes_of(own) }
        });
        bytes.sum()
    }
}

/// What all proxies know.
#[derive(Debug)]
struct Network {
    /// The places of the nodes, by the addresses that they send from.
    places: BTreeMap<SocketAddr, usize>,
    conditions: Arc<dyn LinkConditions>,
}

impl Network {
    fn deliveries(&self, from: SocketAddr, to: SocketAddr, bytes: usize) -> Vec<Duration> {
        match (self.places.get(&from), self.places.get(&to)) {
            (Some(&from), Some(&to)) => self.conditions.deliveries(from, to, bytes),
            // Another program on this machine.
            (None, _) | (_, None) => vec![Duration::ZERO],
        }
    }
}

/// Forwards datagrams between the other nodes and one node, which sees each of them at an address of
/// its own, so that its responses find their way back.
#[derive(Debug)]
struct LoopbackProxy {
    traffic: Arc<Mutex<Traffic>>,
    _tasks: JoinSet<()>,
}

/// What a proxy forwards, by the address of the other node.
#[derive(Debug, Default)]
struct Traffic {
    cuts_all: bool,
    cut: BTreeSet<SocketAddr>,
    forwarded_bytes: BTreeMap<SocketAddr, u64>,
}

impl Traffic {
    /// Whether a datagram between the node and this one is forwarded. If so, its bytes count.
    fn permits(&mut self, other: SocketAddr, bytes: usize) -> bool {
        let permits = !self.cuts_all && !self.cut.contains(&other);
        if permits {
            *self.forwarded_bytes.entry(other).or_default() += bytes as u64;
        }
        permits
    }
}

impl LoopbackProxy {
    /// Listens at `listen` and forwards to `node`.
    async fn start(
        listen: SocketAddr,
        node: SocketAddr,
        network: &Arc<Network>,
    ) -> io::Result<Self> {
        let socket = Arc::new(UdpSocket::bind(listen).await?);
        let (traffic, network) = (Arc::default(), Arc::clone(network));
        let forwarder = Forwarder { socket, node, network, traffic: Arc::clone(&traffic) };
        let mut tasks = JoinSet::new();
        tasks.spawn(forwarder.run());
        Ok(Self { traffic, _tasks: tasks })
    }

    /// While the traffic is cut, every datagram from and to the node is lost.
    fn cut_all(&self, is_cut: bool) {
        self.traffic().cuts_all = is_cut;
    }

    /// While the traffic with another node is cut, every datagram between the two is lost.
    fn cut(&self, other: SocketAddr, is_cut: bool) {
        if is_cut {
            self.traffic().cut.insert(other);
        } else {
            self.traffic().cut.remove(&other);
        }
    }

    /// The bytes that were forwarded between the node and all others.
    fn forwarded_bytes(&self) -> u64 {
        self.traffic().forwarded_bytes.values().sum()
    }

    /// The bytes that were forwarded between the node and this one.
    fn forwarded_bytes_of(&self, other: SocketAddr) -> u64 {
        self.traffic().forwarded_bytes.get(&other).copied().unwrap_or_default()
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Forwarder {
    socket: Arc<UdpSocket>,
    node: SocketAddr,
    network: Arc<Network>,
    traffic: Arc<Mutex<Traffic>>,
}

impl Forwarder {
    /// Forwards what the other nodes send, until the proxy is dropped.
    async fn run(self) {
        let mut returns = JoinSet::new();
        let mut sockets = BTreeMap::<SocketAddr, Arc<UdpSocket>>::new();
        let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            let Ok((length, other)) = self.socket.recv_from(&mut datagram).await else { continue };
            if !permits(&self.traffic, other, length) {
                continue;
            }
            let to_node = match sockets.entry(other) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let Ok(to_node) = self.connect().await else { continue };
                    let to_node = new.insert(Arc::new(to_node));
                    returns.spawn(self.responses(Arc::clone(to_node), other));
                    to_node
                }
            };
            let deliveries = self.network.deliveries(other, self.node, length);
            deliver(&datagram[..length], to_node, self.node, deliveries).await;
        }
    }

    async fn connect(&self) -> io::Result<UdpSocket> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        socket.connect(self.node).await?;
        Ok(socket)
    }

    /// Forwards what the node sends to one of the others.
    fn responses(
        &self,
        from_node: Arc<UdpSocket>,
        other: SocketAddr,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (socket, traffic) = (Arc::clone(&self.socket), Arc::clone(&self.traffic));
        let (node, network) = (self.node, Arc::clone(&self.network));
        async move {
            let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
            loop {
                let Ok(length) = from_node.recv(&mut datagram).await else { continue };
                if permits(&traffic, other, length) {
                    let deliveries = network.deliveries(node, other, length);
                    deliver(&datagram[..length], &socket, other, deliveries).await;
                }
            }
        }
    }
}

fn permits(traffic: &Mutex<Traffic>, other: SocketAddr, bytes: usize) -> bool {
    traffic.lock().unwrap_or_else(PoisonError::into_inner).permits(other, bytes)
}

/// Sends the copies of a datagram, each after its delay. Datagrams may be lost: a failure is no error.
async fn deliver(
    datagram: &[u8],
    socket: &Arc<UdpSocket>,
    to: SocketAddr,
    deliveries: Vec<Duration>,
) {
    for delay in deliveries {
        if delay.is_zero() {
            let _ = socket.send_to(datagram, to).await;
        } else {
            let (datagram, socket) = (datagram.to_vec(), Arc::clone(socket));
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                let _ = socket.send_to(&datagram, to).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loopback::ports::LoopbackPorts;

    /// Each datagram arrives as often as its length exceeds a multiple of three.
    #[derive(Debug)]
    struct ByLength;

    impl LinkConditions for ByLength {
        fn deliveries(&self, from: usize, to: usize, bytes: usize) -> Vec<Duration> {
            assert_eq!((from, to), (0, 1));
            vec![Duration::ZERO; bytes % 3]
        }
    }

    #[tokio::test]
    async fn conditions_determine_how_often_a_datagram_arrives() {
        let reserved = LoopbackPorts::reserve(4, 0).unwrap();
        let at: Vec<SocketAddr> = reserved.udp().collect();
        let (first, second) =
            (UdpSocket::bind(at[1]).await.unwrap(), UdpSocket::bind(at[3]).await.unwrap());
        let routes = [(at[0], at[1]), (at[2], at[3])];
        let _proxies = LoopbackProxies::start_with(&routes, Arc::new(ByLength)).await.unwrap();
        for length in [3, 4, 5, 7] {
            first.send_to(&vec![0; length], at[2]).await.unwrap();
        }
        let mut arrived = Vec::new();
        while arrived.last() != Some(&7) {
            arrived.push(second.recv(&mut [0; 10]).await.unwrap());
        }
        assert_eq!(arrived, [4, 5, 5, 7]);
    }
}
