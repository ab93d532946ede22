//! The UDP network of an endpoint: that of this machine, or a simulated one.

use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;

use quinn::{AsyncUdpSocket, Endpoint, EndpointConfig, Runtime, ServerConfig, TokioRuntime};
use socket2::{Domain, Socket, Type};
use tokio::runtime::Handle;
use tokio::task::{self, JoinHandle};

use crate::datagram_size::endpoint_config;
use crate::handshake::HandshakeRuntime;
use crate::machine_socket::MachineSocket;
use crate::tcp_fallback::{self, FallbackSocket, Role, Routes};

/// The requested size of each buffer of a socket that accepts connections. It holds a burst of packets
/// from all peers or clients, which share the socket.
const SOCKET_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// How often the system is asked for a port, until it chooses one whose number is free for TCP, too.
const ANY_PORT_ATTEMPTS: u32 = 16;

/// The addresses of a name, once they are known.
pub type NameLookup = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// The network of one process in a simulation ([`UdpNetwork::simulated`]).
///
/// On a Tokio runtime with one thread, whose time is paused, connections over such a network need no real
/// time: the timers of QUIC and the handshakes run on that thread, too.
pub trait SimulatedUdp: fmt::Debug + Send + Sync + 'static {
    /// Binds a socket. An unspecified address is that of the process, and port 0 any free port.
    ///
    /// # Errors
    /// When the port is in use.
    fn bind(&self, address: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>>;

    /// Whether a probe of this port is followed by the report that no process receives there.
    fn reports_closed(&self, remote: SocketAddr) -> bool;

    /// The seed of the random numbers of the next endpoint.
    fn endpoint_seed(&self) -> [u8; 32];

    /// Looks up the addresses of `host:port`. By default this machine does, as for its own network.
    fn lookup(&self, address: &str) -> NameLookup {
        lookup_on_machine(address)
    }
}

/// Whether an endpoint uses TCP where UDP does not get through: where it is blocked in one direction or both, or the
/// path does not carry datagrams of 1,200 bytes.
///
/// The datagrams of QUIC are then sent in a TCP stream to the same port number. Connections stay open when the protocol
/// changes, and return to UDP once that works. A stream ends if its connections send nothing for 30 seconds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub enum TcpFallback {
    /// It dials over TCP, and an endpoint that accepts connections also binds the TCP port. If that fails, it logs a
    /// warning and only dials.
    On,
    /// It dials over TCP, and leaves its own TCP port to others. It is the default, since the program may bind that
    /// port later. Two such nodes reach each other over UDP only.
    #[default]
    DialOnly,
    /// It uses only UDP.
    Off,
}

/// The UDP network that endpoints use. By default that of this machine, with [`TcpFallback::DialOnly`].
#[derive(Clone, Default, Debug)]
pub struct UdpNetwork {
    simulation: Option<Arc<dyn SimulatedUdp>>,
    tcp: TcpFallback,
}

impl UdpNetwork {
    /// The network of this machine.
    pub const MACHINE: Self = Self { simulation: None, tcp: TcpFallback::DialOnly };

    /// A simulated network, as one process sees it.
    #[must_use]
    pub fn simulated(network: impl SimulatedUdp) -> Self {
        Self { simulation: Some(Arc::new(network)), tcp: TcpFallback::Off }
    }

    /// The same network with another use of TCP. A simulated network has no TCP.
    #[must_use]
    pub fn with_tcp_fallback(self, tcp: TcpFallback) -> Self {
        Self { tcp, ..self }
    }

    pub(crate) fn simulation(&self) -> Option<&dyn SimulatedUdp> {
        self.simulation.as_deref()
    }

    /// Starts the runtime of an endpoint that accepts connections: with a thread for handshakes, except in
    /// a simulation. Must be called inside the tokio runtime for established connections.
    ///
    /// # Errors
    /// When the system refuses a thread.
    ///
    /// # Panics
    /// When called outside a tokio runtime.
    pub fn start_handshakes(&self, thread_name: &str) -> io::Result<Arc<HandshakeRuntime>> {
        match self.simulation {
            None => HandshakeRuntime::start(thread_name),
            Some(_) => Ok(HandshakeRuntime::without_thread()),
        }
    }

    /// Opens an endpoint that accepts connections, and may dial.
    ///
    /// # Errors
    /// When the socket cannot be bound.
    pub fn server_endpoint(
        &self,
        address: SocketAddr,
        config: EndpointConfig,
        server: ServerConfig,
        runtime: Arc<HandshakeRuntime>,
    ) -> io::Result<Endpoint> {
        let (socket, _) = self.bind_to_accept(address, &runtime)?;
        self.endpoint_on(socket, config, Some(server), runtime)
    }

    /// Binds the socket of an endpoint that accepts connections.
    pub(crate) fn bind_to_accept(
        &self,
        address: SocketAddr,
        runtime: &HandshakeRuntime,
    ) -> io::Result<(Arc<dyn AsyncUdpSocket>, Routes)> {
        if let Some(network) = &self.simulation {
            return Ok((network.bind(address)?, Routes::ONLY_UDP));
        }
        let (udp, listener) = match self.tcp {
            TcpFallback::On => bind_both(address)?,
            TcpFallback::DialOnly | TcpFallback::Off => {
                (bind_with_buffers(socket_for(address)?, address)?, None)
            }
        };
        self.with_routes(
            runtime.wrap_udp_socket(udp)?,
            Role::Server(listener),
            runtime.established(),
        )
    }

    /// Adds the fallback to a socket of this machine, unless it is off.
    fn with_routes(
        &self,
        udp: Arc<dyn AsyncUdpSocket>,
        role: Role,
        runtime: &Handle,
    ) -> io::Result<(Arc<dyn AsyncUdpSocket>, Routes)> {
        match self.tcp {
            TcpFallback::On | TcpFallback::DialOnly => FallbackSocket::wrap(udp, role, runtime),
            TcpFallback::Off => Ok((udp, Routes::ONLY_UDP)),
        }
    }

    /// Opens an endpoint on a socket of this network.
    pub(crate) fn endpoint_on(
        &self,
        socket: Arc<dyn AsyncUdpSocket>,
        mut config: EndpointConfig,
        server: Option<ServerConfig>,
        runtime: Arc<dyn Runtime>,
    ) -> io::Result<Endpoint> {
        if let Some(network) = &self.simulation {
            config.rng_seed(Some(network.endpoint_seed()));
        }
        Endpoint::new_with_abstract_socket(config, server, socket, runtime)
    }

    /// Runs work that may block on a thread for it. In a simulation it is a task, since virtual time does not
    /// pass while such a thread works.
    ///
    /// # Panics
    /// When called outside a tokio runtime.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        match self.simulation {
            None => {
                let runtime = Handle::current();
                task::spawn_blocking(move || runtime.block_on(work))
            }
            Some(_) => task::spawn(work),
        }
    }

    /// Looks up the addresses of `host:port`.
    pub(crate) fn lookup(&self, address: &str) -> NameLookup {
        match &self.simulation {
            None => lookup_on_machine(address),
            Some(network) => network.lookup(address),
        }
    }

    /// Opens an endpoint that only dials.
    ///
    /// # Errors
    /// When the socket cannot be bound.
    pub fn client_endpoint(&self, address: SocketAddr) -> io::Result<Endpoint> {
        Ok(self.client_endpoint_with_routes(address)?.0)
    }

    /// As [`UdpNetwork::client_endpoint`], with the routes of the endpoint. Dial with [`Routes::connect`].
    ///
    /// # Errors
    /// When the socket cannot be bound.
    ///
    /// # Panics
    /// When called outside a tokio runtime.
    pub fn client_endpoint_with_routes(
        &self,
        address: SocketAddr,
    ) -> io::Result<(Endpoint, Routes)> {
        let (socket, routes) = match &self.simulation {
            None => {
                let udp =
                    MachineSocket::new(bind(socket_for(address)?, address)?, &Handle::current())?;
                self.with_routes(udp, Role::Client, &Handle::current())?
            }
            Some(network) => (network.bind(address)?, Routes::ONLY_UDP),
        };
        Ok((self.endpoint_on(socket, endpoint_config(), None, Arc::new(TokioRuntime))?, routes))
    }
}

/// Binds a port for UDP and, if that is possible, the same number for TCP.
fn bind_both(address: SocketAddr) -> io::Result<(UdpSocket, Option<TcpListener>)> {
    let mut attempts = if address.port() == 0 { ANY_PORT_ATTEMPTS } else { 1 };
    loop {
        let udp = bind_with_buffers(socket_for(address)?, address)?;
        let address = udp.local_addr()?;
        attempts -= 1;
        match tcp_fallback::listen(address) {
            Ok(listener) => return Ok((udp, Some(listener))),
            Err(error) if attempts == 0 => {
                tracing::warn!(
                    "TCP {address} cannot be bound, so this port is reached over UDP only: {error}"
                );
                return Ok((udp, None));
            }
            Err(_) => {}
        }
    }
}

fn lookup_on_machine(address: &str) -> NameLookup {
    let address = address.to_owned();
    Box::pin(async { Ok(tokio::net::lookup_host(address).await?.collect()) })
}

fn socket_for(address: SocketAddr) -> io::Result<Socket> {
    Socket::new(Domain::for_address(address), Type::DGRAM, None)
}

/// Binds a socket. One of IPv6 also reaches addresses of IPv4 where the system permits that, whatever its
/// default is (`net.ipv6.bindv6only`).
fn bind(socket: Socket, address: SocketAddr) -> io::Result<UdpSocket> {
    if address.is_ipv6() {
        let _ = socket.set_only_v6(false);
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// Binds a socket with large buffers: those of the system hold fewer than a hundred packets, and packets
/// beyond that are lost.
fn bind_with_buffers(socket: Socket, address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = bind(socket, address)?;
    // The system may grant less, which only reduces throughput.
    let _ = rustix::net::sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES);
    let _ = rustix::net::sockopt::set_socket_send_buffer_size(&socket, SOCKET_BUFFER_BYTES);
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Implements only what every simulated network has to.
    #[derive(Debug)]
    struct Minimal;

    impl SimulatedUdp for Minimal {
        fn bind(&self, _: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn reports_closed(&self, _: SocketAddr) -> bool {
            false
        }

        fn endpoint_seed(&self) -> [u8; 32] {
            [0; 32]
        }
    }

    #[tokio::test]
    async fn simulated_network_has_the_names_of_this_machine_by_default() {
        let found = UdpNetwork::simulated(Minimal).lookup("localhost:7002").await.unwrap();
        assert!(!found.is_empty() && found.iter().all(|address| address.ip().is_loopback()));
    }

    /// A node that listens at `[::]` dials peers with addresses of IPv4.
    #[test]
    fn socket_that_accepts_uses_both_families_whatever_the_default_of_the_system() {
        let any = SocketAddr::from(([0_u16; 8], 0));
        let socket = socket_for(any).unwrap();
        socket.set_only_v6(true).unwrap();
        let bound = Socket::from(bind_with_buffers(socket, any).unwrap());
        assert!(!bound.only_v6().unwrap());
    }
}
