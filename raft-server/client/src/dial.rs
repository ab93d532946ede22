//! Establishes connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{ConnectError, Connection, ConnectionError, Endpoint, IdleTimeout, TransportConfig};
use raft_core::GroupId;
use raft_server_protocol::wire::{
    ClientHello, Extensions, FrameReader, GroupSelection, SUPPORTED_VERSIONS, ServerHello,
    StatedHistory, negotiate, read_extensible, write_frame,
};
use raft_transport_quic::tls::{self, Protocol, SERVER_NAME, TlsIdentity};
use raft_transport_quic::{CloseCode, Names, PortWatch, Routes, UdpNetwork, mtu_discovery};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::addresses::{FailedAttempt, connect_to_any};
use crate::config::ClientConfig;
use crate::connection::NodeConnection;
use crate::error::Error;
use crate::histories::Histories;
use crate::local_ports::{CLOSED, LocalPorts};
use crate::{liveness, members_watch};

/// How long a connection may receive nothing before QUIC closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval of QUIC keep-alive packets on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// The round-trip time that is assumed before one is measured: a lost first packet is sent again
/// after three times this.
const INITIAL_RTT: Duration = Duration::from_millis(50);

/// Why there is no connection to a node.
#[derive(Clone, Debug)]
pub(crate) struct DialError {
    /// The failure, with the address.
    pub(crate) reason: String,
    /// Whether another attempt would fail in the same way.
    pub(crate) permanent: bool,
}

impl DialError {
    /// The runtime shut down during the attempt.
    pub(crate) fn interrupted() -> Self {
        Self { reason: "the attempt to connect was interrupted".to_owned(), permanent: false }
    }
}

/// Establishes connections with the certificate of the client.
#[derive(Debug)]
pub(crate) struct Dialler {
    network: UdpNetwork,
    client: quinn::ClientConfig,
    tls: TlsIdentity,
    hello: ClientHello,
    group: Option<GroupId>,
    dial_timeout: Duration,
    silence_timeout: Duration,
    names: Names,
    ports: LocalPorts,
    histories: Histories,
    /// Changes with each new connection.
    connected: watch::Sender<()>,
}

impl Dialler {
    pub(crate) fn new(config: &ClientConfig) -> Result<Self, Error> {
        let mut client = tls::client_config(&config.tls, Protocol::Client)?;
        let mut transport = TransportConfig::default();
        let idle = IdleTimeout::try_from(IDLE_TIMEOUT).map_err(|e| Error::Config(e.to_string()))?;
        transport
            .max_concurrent_bidi_streams(0_u32.into())
            .max_concurrent_uni_streams(0_u32.into())
            .datagram_receive_buffer_size(None)
            .max_idle_timeout(Some(idle))
            .initial_rtt(INITIAL_RTT)
            .mtu_discovery_config(Some(mtu_discovery()))
            .keep_alive_interval(Some(KEEP_ALIVE_INTERVAL));
        client.transport_config(Arc::new(transport));
        let cluster = config.tls.identity().cluster();
        Ok(Self {
            network: config.network.clone(),
            names: Names::new(&config.network),
            ports: LocalPorts::new(&config.network),
            histories: Histories::default(),
            client,
            tls: config.tls.clone(),
            hello: ClientHello { versions: SUPPORTED_VERSIONS, cluster: Some(cluster) },
            group: config.group,
            dial_timeout: config.dial_timeout,
            silence_timeout: config.silence_timeout,
            connected: watch::Sender::new(()),
        })
    }

    /// Connects to the node at one of the addresses that `address` resolves to, checks that it
    /// belongs to the cluster, and exchanges hellos.
    pub(crate) async fn dial(&self, address: &str) -> Result<Arc<NodeConnection>, DialError> {
        let deadline = Instant::now() + self.dial_timeout;
        let resolved = self.names.resolve(address, deadline).await.map_err(|reason| DialError {
            reason: format!("{address}: {reason}"),
            permanent: false,
        })?;
        self.dial_resolved(address, &resolved, deadline).await
    }

    async fn dial_resolved(
        &self,
        name: &str,
        resolved: &[SocketAddr],
        deadline: Instant,
    ) -> Result<Arc<NodeConnection>, DialError> {
        let time = deadline.saturating_duration_since(Instant::now());
        let dialled = connect_to_any(resolved, time, |address| self.connect(address)).await;
        dialled.map_err(|failures| dial_error(name, &failures))
    }

    async fn connect(&self, address: SocketAddr) -> Result<Arc<NodeConnection>, DialFault> {
        let (port, routes) = self
            .ports
            .to(address)
            .map_err(|error| DialFault::Transient(format!("cannot open a UDP port: {error}")))?
            .ok_or_else(|| DialFault::Permanent(CLOSED.to_owned()))?;
        routes.connect(address, || self.connect_from(&port, &routes, address)).await
    }

    async fn connect_from(
        &self,
        port: &Endpoint,
        routes: &Routes,
        address: SocketAddr,
    ) -> Result<Arc<NodeConnection>, DialFault> {
        let connecting = port
            .connect_with(self.client.clone(), address, SERVER_NAME)
            .map_err(|error: ConnectError| DialFault::Permanent(error.to_string()))?;
        let connection = connecting.await.map_err(fault)?;
        let cluster = self.hello.cluster.unwrap_or_default();
        if let Err(refusal) = tls::dialled_identity(&connection, cluster, None) {
            refusal.close(&connection);
            return Err(DialFault::Permanent(refusal.to_string()));
        }
        self.exchange_hellos(&connection, routes).await.map_err(|stream_error| {
            match connection.close_reason() {
                // This side closed it; the stream error is the reason.
                None | Some(ConnectionError::LocallyClosed) => stream_error,
                // The close reason of the node is more precise than the error of the stream.
                Some(reason) => fault(reason),
            }
        })
    }

    async fn exchange_hellos(
        &self,
        connection: &Connection,
        routes: &Routes,
    ) -> Result<Arc<NodeConnection>, DialFault> {
        let transient = |text: String| DialFault::Transient(text);
        let (mut send, mut receive) = connection.open_bi().await.map_err(fault)?;
        let mut out = Vec::new();
        let hello = (self.hello, Extensions::SUPPORTED, Extensions::SESSIONS);
        match self.group {
            Some(group) => write_frame(&mut out, &(hello, GroupSelection::of(group))),
            None => write_frame(&mut out, &(hello, StatedHistory::MARK)),
        }
        .map_err(|error| transient(error.to_string()))?;
        send.write_all(&out).await.map_err(|error| transient(error.to_string()))?;
        let mut reader = FrameReader::default();
        let mut chunk = vec![0; 1024];
        let frame = loop {
            let frame =
                reader.next_frame().map_err(|error| DialFault::Permanent(error.to_string()))?;
            if let Some(frame) = frame {
                break frame;
            }
            match receive.read(&mut chunk).await.map_err(|error| transient(error.to_string()))? {
                Some(bytes) => reader.extend(&chunk[..bytes]),
                None => return Err(transient("the node closed the stream".to_owned())),
            }
        };
        let server_hello: ServerHello =
            read_extensible(&frame).map_err(|error| DialFault::Permanent(error.to_string()))?;
        let extensions = Extensions::after::<ServerHello>(&frame).unwrap_or_default();
        if let Err(mismatch) = negotiate(&self.hello, &server_hello) {
            connection.close(CloseCode::Protocol.into(), mismatch.to_string().as_bytes());
            return Err(DialFault::Permanent(mismatch.to_string()));
        }
        // A single node ignores the selection, and would apply the requests to itself.
        if Extensions::selected_group::<ServerHello>(&frame) != self.group {
            let reason = "it is a single node, not a host of groups: check the endpoints";
            connection.close(CloseCode::Protocol.into(), reason.as_bytes());
            return Err(DialFault::Permanent(reason.to_owned()));
        }
        let port = PortWatch::new(&self.network, connection.remote_address()).with_routes(routes);
        let connection = NodeConnection::start(
            connection.clone(),
            (server_hello, extensions),
            [Extensions::has_sessions::<ServerHello>, Extensions::has_positions::<ServerHello>]
                .map(|has| has(&frame)),
            (send, receive),
            reader,
        );
        if let Some(stated) = StatedHistory::in_hello(&frame) {
            let admitted = self.histories.admit(&connection, stated);
            admitted.map_err(|reason| DialFault::Permanent(reason.to_owned()))?;
        }
        tokio::spawn(liveness::watch(Arc::clone(&connection), port, self.silence_timeout));
        tokio::spawn(members_watch::watch(Arc::clone(&connection)));
        tokio::spawn(close_when_refused(Arc::clone(&connection), self.tls.clone()));
        Ok(connection)
    }

    pub(crate) fn is_over_tcp(&self, connection: &NodeConnection) -> bool {
        self.ports.is_over_tcp(connection.quic())
    }

    /// Notifies the requests that wait for a connection.
    pub(crate) fn notify_connected(&self) {
        self.connected.send_replace(());
    }

    /// Changes once a new connection is ready for use.
    pub(crate) fn connected(&self) -> watch::Receiver<()> {
        self.connected.subscribe()
    }

    /// Closes all connections and begins no further ones.
    pub(crate) fn close(&self) {
        self.ports.close();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.ports.is_closed()
    }
}

/// Closes a connection when the certificate of its node has expired or is revoked.
async fn close_when_refused(connection: Arc<NodeConnection>, tls: TlsIdentity) {
    tokio::select! {
        biased;
        _ = connection.quic().closed() => {}
        reason = tls.until_refused(connection.quic()) => connection.close(&reason),
    }
}

/// The error text for a node that does not respond.
pub(crate) fn no_response(address: &str) -> String {
    format!("{address} does not respond: is the node running, and is this its client address?")
}

/// Why an attempt failed, and whether another attempt can succeed.
#[derive(Debug)]
enum DialFault {
    NoResponse,
    Transient(String),
    Permanent(String),
}

/// The error when no address led to a connection: each address with its reason. It is permanent if
/// the failure at every address is.
fn dial_error(name: &str, failures: &[FailedAttempt<DialFault>]) -> DialError {
    let permanent =
        failures.iter().all(|failure| matches!(failure.error, Some(DialFault::Permanent(_))));
    let reason_at = |address: &str, error: &Option<DialFault>| match error {
        Some(DialFault::NoResponse) | None => no_response(address),
        Some(DialFault::Transient(reason) | DialFault::Permanent(reason)) => {
            format!("{address}: {reason}")
        }
    };
    let socket_address = |failure: &FailedAttempt<DialFault>| failure.address.to_string();
    let reason = match failures {
        [only] if socket_address(only) == name => reason_at(name, &only.error),
        [only] => reason_at(&format!("{name} ({})", only.address), &only.error),
        many => {
            let reasons: Vec<_> = many
                .iter()
                .map(|failure| reason_at(&socket_address(failure), &failure.error))
                .collect();
            format!("{name} cannot be reached: {}", reasons.join("; "))
        }
    };
    DialError { reason, permanent }
}

fn fault(error: ConnectionError) -> DialFault {
    /// TLS alerts, as QUIC numbers them (RFC 9001 §4.8).
    const CRYPTO_ERRORS: std::ops::RangeInclusive<u64> = 0x100..=0x1ff;
    match error {
        ConnectionError::TimedOut => DialFault::NoResponse,
        ConnectionError::ApplicationClosed(close) => {
            let reason = String::from_utf8_lossy(&close.reason).into_owned();
            let transient = [CloseCode::Shutdown, CloseCode::Overloaded]
                .into_iter()
                .any(|code| close.error_code == code.into());
            if transient { DialFault::Transient(reason) } else { DialFault::Permanent(reason) }
        }
        ConnectionError::TransportError(error) if CRYPTO_ERRORS.contains(&error.code.into()) => {
            DialFault::Permanent(format!("the TLS handshake failed: {}", error.reason))
        }
        ConnectionError::ConnectionClosed(close)
            if CRYPTO_ERRORS.contains(&close.error_code.into()) =>
        {
            let reason = String::from_utf8_lossy(&close.reason);
            DialFault::Permanent(format!("the node refuses the TLS handshake: {reason}"))
        }
        error @ (ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::ConnectionClosed(_)
        | ConnectionError::Reset
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted) => DialFault::Transient(error.to_string()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use raft_core::NodeId;
    use raft_server_fixtures::tls::{CLUSTER, Issuer};

    use super::*;

    /// A permanent failure ends a call at once; after another one it tries again.
    #[test]
    fn failures_of_the_handshake_are_permanent() {
        use quinn::{ApplicationClose, ConnectionClose, TransportErrorCode};
        let closed = |error_code| {
            let reason = "why".into();
            ConnectionError::ConnectionClosed(ConnectionClose {
                error_code,
                frame_type: None,
                reason,
            })
        };
        let by_node = |code: CloseCode| {
            let close = ApplicationClose { error_code: code.into(), reason: "why".into() };
            ConnectionError::ApplicationClosed(close)
        };
        for (error, is_permanent) in [
            (closed(TransportErrorCode::crypto(42)), true),
            (closed(TransportErrorCode::NO_ERROR), false),
            (ConnectionError::TransportError(TransportErrorCode::crypto(42).into()), true),
            (ConnectionError::TransportError(TransportErrorCode::NO_ERROR.into()), false),
            (by_node(CloseCode::Shutdown), false),
            (by_node(CloseCode::Overloaded), false),
            (by_node(CloseCode::WrongCluster), true),
            (ConnectionError::Reset, false),
        ] {
            let fault = fault(error.clone());
            assert_eq!(matches!(fault, DialFault::Permanent(_)), is_permanent, "{error:?}");
        }
    }

    #[test]
    fn error_names_the_address_and_the_name_that_led_to_it() {
        let address: SocketAddr = "127.0.0.1:1".parse().unwrap();
        let error = Some(DialFault::Permanent("why".to_owned()));
        let failures = [FailedAttempt { address, error }];
        assert_eq!(dial_error("127.0.0.1:1", &failures).reason, "127.0.0.1:1: why");
        assert_eq!(dial_error("node:1", &failures).reason, "node:1 (127.0.0.1:1): why");
    }

    /// The port of a node, and a dialler with the certificate of a client.
    pub(crate) fn node_and_dialler() -> (Endpoint, Dialler) {
        let issuer = Issuer::new();
        let (node, client) = (issuer.node(1), issuer.client());
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let node = tls::server_config(&node, Protocol::Client).unwrap();
        let dialler = Dialler::new(&ClientConfig::new(Vec::new(), client)).unwrap();
        (Endpoint::server(node, any).unwrap(), dialler)
    }

    /// Accepts one connection and responds to its hello. The node reports its own address.
    pub(crate) async fn accept_one(endpoint: Endpoint) -> Connection {
        let address = endpoint.local_addr().unwrap().to_string();
        let connection = endpoint.accept().await.unwrap().await.unwrap();
        let (mut send, _receive) = connection.accept_bi().await.unwrap();
        let server_hello = ServerHello {
            versions: SUPPORTED_VERSIONS,
            cluster: CLUSTER,
            node: NodeId(1),
            in_flight_max: 1,
            members: vec![(NodeId(1), address)],
        };
        let mut bytes = Vec::new();
        write_frame(&mut bytes, &server_hello).unwrap();
        send.write_all(&bytes).await.unwrap();
        connection.closed().await;
        connection
    }

    /// A name may resolve to an address that is unreachable or at which no node listens.
    #[tokio::test]
    async fn every_address_of_a_name_is_tried() {
        let (endpoint, dialler) = node_and_dialler();
        // Receives packets and never responds.
        let unresponsive = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let resolved = [unresponsive.local_addr().unwrap(), endpoint.local_addr().unwrap()];

        let node = tokio::spawn(accept_one(endpoint));
        let deadline = Instant::now() + Duration::from_secs(30);
        let connection =
            dialler.dial_resolved("node.example:7002", &resolved, deadline).await.unwrap();
        assert_eq!(connection.server_hello().node, NodeId(1));
        connection.close("the test is done");
        node.await.unwrap();

        let soon = Instant::now() + Duration::from_millis(300);
        let error = dialler.dial_resolved("node.example:7002", &resolved, soon).await.unwrap_err();
        assert!(error.reason.contains("node.example:7002 cannot be reached: "), "{error:?}");
        for address in resolved {
            assert!(error.reason.contains(&address.to_string()), "{error:?}");
        }
    }
}
