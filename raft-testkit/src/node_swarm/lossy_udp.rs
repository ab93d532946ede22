//! A UDP network that loses, delays, duplicates and reorders datagrams, for endpoints of QUIC.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU64;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use raft_core::Prng;
use raft_transport_quic::{NameLookup, SimulatedUdp, UdpNetwork};
use tokio::time::{Sleep, sleep};

use super::conditions::{Conditions, random_delay};
use super::shared::Shared;

/// Larger datagrams are lost: the payload of UDP on Ethernet.
const DATAGRAM_BYTES_MAX: usize = 1_472;
/// The ports that sockets without a port of their own get.
const FREE_PORTS: std::ops::Range<u16> = 49_152..u16::MAX;
/// A duplicate arrives at most so many milliseconds after the first copy.
const DUPLICATE_MILLIS_MAX: u64 = 5_000;

/// A UDP network in virtual time. Each process has an IP address of its own.
///
/// Its random numbers are apart from those of the run: what the network does with a datagram depends on its
/// place in the sequence of all datagrams, and the faults of a run do not depend on the datagrams.
#[derive(Clone, Debug)]
pub struct LossyUdp {
    shared: Arc<Shared>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    prng: Prng,
    conditions: Conditions,
    cuts: BTreeSet<(IpAddr, IpAddr)>,
    ports: BTreeMap<SocketAddr, Port>,
    /// Open ports that are reported as closed.
    misreported: BTreeSet<SocketAddr>,
    /// What the name server knows.
    names: BTreeMap<String, SocketAddr>,
    /// When the last datagram of a link arrives.
    last: BTreeMap<(IpAddr, IpAddr), Duration>,
    /// When a link has sent all that it got.
    free_at: BTreeMap<(IpAddr, IpAddr), Duration>,
    uplinks: BTreeMap<IpAddr, Uplink>,
    latency: Duration,
    /// Rises with each socket and each datagram.
    number: u64,
}

/// A link that all datagrams of one address pass.
#[derive(Debug)]
struct Uplink {
    bytes_per_second: NonZeroU64,
    queue: Duration,
    free_at: Duration,
}

/// A port, whether or not a socket is bound to it.
#[derive(Default, Debug)]
struct Port {
    /// The number of the socket.
    socket: Option<u64>,
    /// Sorted by their time of arrival.
    datagrams: BTreeMap<(Duration, u64), Datagram>,
    /// Of the endpoint that waits for datagrams.
    receiver: Option<Waker>,
}

#[derive(Clone, Debug)]
struct Datagram {
    from: SocketAddr,
    content: Bytes,
}

impl LossyUdp {
    /// A network for one run.
    #[must_use]
    pub fn new(shared: Arc<Shared>, conditions: Conditions) -> Self {
        let state = State {
            prng: Prng::new(shared.random(Prng::next_u64)),
            conditions,
            cuts: BTreeSet::new(),
            ports: BTreeMap::new(),
            misreported: BTreeSet::new(),
            names: BTreeMap::new(),
            last: BTreeMap::new(),
            free_at: BTreeMap::new(),
            uplinks: BTreeMap::new(),
            latency: Duration::ZERO,
            number: 0,
        };
        Self { shared, state: Arc::new(Mutex::new(state)) }
    }

    /// The network as the process at an address sees it.
    #[must_use]
    pub fn at(&self, address: IpAddr) -> UdpNetwork {
        UdpNetwork::simulated(ProcessUdp { network: self.clone(), address })
    }

    /// The process at an address has ended: its sockets neither send nor receive any more.
    pub fn leave(&self, address: IpAddr) {
        for (at, port) in &mut self.state().ports {
            if at.ip() == address {
                port.socket = None;
            }
        }
    }

    /// From now on probes of a port are followed by the report that it is closed, although it is open.
    pub fn misreport(&self, port: SocketAddr) {
        self.state().misreported.insert(port);
    }

    /// Sets the address that `name`, as in `host:port`, resolves to. With `None` its lookups fail.
    pub fn set_name(&self, name: &str, address: Option<SocketAddr>) {
        let mut state = self.state();
        match address {
            Some(address) => state.names.insert(name.to_owned(), address),
            None => state.names.remove(name),
        };
    }

    /// Changes how datagrams are treated from now on.
    pub fn set_conditions(&self, conditions: Conditions) {
        self.state().conditions = conditions;
    }

    /// From now on all datagrams from this address share one link. Those that would wait there for longer than
    /// `queue` are lost.
    pub fn limit_uplink(&self, from: IpAddr, bytes_per_second: NonZeroU64, queue: Duration) {
        let uplink = Uplink { bytes_per_second, queue, free_at: Duration::ZERO };
        self.state().uplinks.insert(from, uplink);
    }

    /// From now on every datagram takes this time in addition to its random delay.
    pub fn set_latency(&self, latency: Duration) {
        self.state().latency = latency;
    }

    /// Cuts the way from one address to another.
    pub fn cut(&self, from: IpAddr, to: IpAddr) {
        self.state().cuts.insert((from, to));
    }

    /// Opens that way again.
    pub fn heal(&self, from: IpAddr, to: IpAddr) {
        self.state().cuts.remove(&(from, to));
    }

    fn send(&self, socket: &Socket, to: SocketAddr, content: &[u8]) {
        let mut state = self.state();
        if !state.is_bound(socket) {
            return;
        }
        let link = (socket.address.ip(), to.ip());
        self.shared.digest((self.shared.elapsed(), link, content.len()));
        if content.len() > DATAGRAM_BYTES_MAX || state.loses(link) {
            return self.shared.count(|count| count.losses += 1);
        }
        let conditions = state.conditions;
        let left_at = state.pass_uplink(link.0, self.shared.elapsed(), content.len());
        let free_at = state.free_at.entry(link).or_default();
        let Some(sent_at) = left_at.and_then(|at| conditions.sent_at(at, content.len(), free_at))
        else {
            return self.shared.count(|count| count.losses += 1);
        };
        let Conditions { is_ordered, duplicated, delay_millis, .. } = conditions;
        let mut due = sent_at + state.latency + random_delay(&mut state.prng, delay_millis);
        if is_ordered {
            let last = state.last.entry(link).or_insert(due);
            due = due.max(*last);
            *last = due;
        }
        let datagram = Datagram { from: socket.address, content: Bytes::copy_from_slice(content) };
        if state.prng.below(1_000) < duplicated {
            self.shared.count(|count| count.duplicates += 1);
            let later = Duration::from_millis(state.prng.below(DUPLICATE_MILLIS_MAX));
            state.add(to, due + later, datagram.clone());
        }
        state.add(to, due, datagram);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_bound(&self, socket: &Socket) -> bool {
        self.ports.get(&socket.address).is_some_and(|port| port.socket == Some(socket.number))
    }

    /// Whether a datagram that is sent now over a link is lost.
    fn loses(&mut self, link: (IpAddr, IpAddr)) -> bool {
        self.cuts.contains(&link) || self.prng.below(1_000) < self.conditions.lost
    }

    /// When a datagram has left its sender; `None` if it is lost there.
    fn pass_uplink(&mut self, from: IpAddr, now: Duration, bytes: usize) -> Option<Duration> {
        let Some(uplink) = self.uplinks.get_mut(&from) else { return Some(now) };
        let begins = now.max(uplink.free_at);
        (begins - now <= uplink.queue).then(|| {
            let nanos = bytes as u64 * 1_000_000_000 / uplink.bytes_per_second;
            uplink.free_at = begins + Duration::from_nanos(nanos);
            uplink.free_at
        })
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    fn add(&mut self, to: SocketAddr, due: Duration, datagram: Datagram) {
        let place = (due, self.next_number());
        let port = self.ports.entry(to).or_default();
        port.datagrams.insert(place, datagram);
        // The endpoint waits for the first datagram only.
        if port.datagrams.first_key_value().is_some_and(|(&first, _)| first == place)
            && let Some(receiver) = port.receiver.take()
        {
            receiver.wake();
        }
    }
}

/// The network as one process sees it.
#[derive(Debug)]
struct ProcessUdp {
    network: LossyUdp,
    address: IpAddr,
}

impl SimulatedUdp for ProcessUdp {
    fn bind(&self, address: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let mut state = self.network.state();
        let number = state.next_number();
        let is_free =
            |port| state.ports.get(&SocketAddr::new(self.address, port)).is_none_or(Port::is_free);
        let port = match address.port() {
            0 => FREE_PORTS.into_iter().find(|&port| is_free(port)),
            port => Some(port).filter(|&port| is_free(port)),
        };
        let address = SocketAddr::new(self.address, port.ok_or(ErrorKind::AddrInUse)?);
        let port = state.ports.entry(address).or_default();
        port.socket = Some(number);
        // No socket received what has arrived since the last one was closed.
        port.datagrams = port.datagrams.split_off(&(self.network.shared.elapsed(), 0));
        let timer = Mutex::new(Box::pin(sleep(Duration::ZERO)));
        Ok(Arc::new(Socket { network: self.network.clone(), address, number, timer }))
    }

    fn reports_closed(&self, remote: SocketAddr) -> bool {
        let mut state = self.network.state();
        let (there, back) = ((self.address, remote.ip()), (remote.ip(), self.address));
        let is_lost = state.loses(there) || state.loses(back);
        let is_closed = state.ports.get(&remote).is_none_or(Port::is_free);
        !is_lost && (is_closed || state.misreported.contains(&remote))
    }

    fn lookup(&self, name: &str) -> NameLookup {
        let found = self.network.state().names.get(name).copied();
        let found = found.map(|address| vec![address]);
        let found = found.ok_or_else(|| io::Error::from(ErrorKind::TimedOut));
        Box::pin(std::future::ready(found))
    }

    fn endpoint_seed(&self) -> [u8; 32] {
        let mut seed = [0; 32];
        let prng = &mut self.network.state().prng;
        for part in seed.chunks_exact_mut(size_of::<u64>()) {
            part.copy_from_slice(&prng.next_u64().to_be_bytes());
        }
        seed
    }
}

impl Port {
    const fn is_free(&self) -> bool {
        self.socket.is_none()
    }
}

/// A bound socket.
#[derive(Debug)]
struct Socket {
    network: LossyUdp,
    address: SocketAddr,
    number: u64,
    /// Wakes the endpoint when the next datagram arrives.
    timer: Mutex<Pin<Box<Sleep>>>,
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.network.send(self, transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        if !state.is_bound(self) {
            return Poll::Pending;
        }
        let port = state.ports.entry(self.address).or_default();
        let mut received = 0;
        for (buffer, meta) in buffers.iter_mut().zip(meta) {
            let Some(first) = port.datagrams.first_entry() else { break };
            let (due, _) = *first.key();
            let now = self.network.shared.elapsed();
            if due > now {
                let mut timer = self.timer.lock().unwrap_or_else(PoisonError::into_inner);
                *timer = Box::pin(sleep(due - now));
                // It has not expired: no time passes here.
                let _ = timer.as_mut().poll(context);
                break;
            }
            let Datagram { from, content } = first.remove();
            let bytes = content.len().min(buffer.len());
            buffer[..bytes].copy_from_slice(&content[..bytes]);
            *meta = RecvMeta { addr: from, len: bytes, stride: bytes, ecn: None, dst_ip: None };
            received += 1;
        }
        if received == 0 {
            port.receiver = Some(context.waker().clone());
            return Poll::Pending;
        }
        self.network.shared.count(|count| count.messages += received as u64);
        Poll::Ready(Ok(received))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    /// QUIC measures how large datagrams may be.
    fn may_fragment(&self) -> bool {
        false
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut state = self.network.state();
        if state.is_bound(self)
            && let Some(port) = state.ports.get_mut(&self.address)
        {
            port.socket = None;
        }
    }
}

/// Sockets of this network never block.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
