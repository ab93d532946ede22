//! Peers whose bytes a test writes itself.

use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use quinn::{Connection, Endpoint};
use raft_core::ports::{Inbox, PeerAddress, Transport};
use raft_core::{
    AppendEntries, Body, Entry, GroupId, Incarnation, LogId, LogIndex, LogSlice, Message, NodeId,
    RequestVoteResponse, Round, Rpc, Term, wire,
};
use raft_transport_quic::tls::{Protocol, SERVER_NAME, TlsIdentity, server_config};
use raft_transport_quic::{CloseCode, PeerStatus, QuicConfig, QuicTransport};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::authority::{Authority, CLUSTER, Issued, holder};

pub(crate) const ONE: NodeId = NodeId(1);
pub(crate) const TWO: NodeId = NodeId(2);
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// Counts messages and reports, and wakes the test that waits for them.
#[derive(Default)]
pub(crate) struct Counting {
    seen: Mutex<Seen>,
    changed: Condvar,
}

#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) messages: usize,
    pub(crate) unreachable: usize,
}

impl Inbox for Counting {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, _message: Message) {
        self.seen.lock().unwrap().messages += 1;
        self.changed.notify_all();
    }

    fn peer_unreachable(&self, _peer: NodeId) {
        self.seen.lock().unwrap().unreachable += 1;
        self.changed.notify_all();
    }
}

impl Counting {
    pub(crate) fn wait(&self, what: &str, wanted: impl Fn(&Seen) -> bool) {
        let seen = self.seen.lock().unwrap();
        let (_seen, outcome) =
            self.changed.wait_timeout_while(seen, WAIT_MAX, |seen| !wanted(seen)).unwrap();
        assert!(!outcome.timed_out(), "timed out while waiting for {what}");
    }

    /// As [`Counting::wait`], without a failure after the timeout.
    pub(crate) fn wait_at_most(&self, time: Duration, wanted: impl Fn(&Seen) -> bool) {
        let seen = self.seen.lock().unwrap();
        drop(self.changed.wait_timeout_while(seen, time, |seen| !wanted(seen)).unwrap());
    }

    pub(crate) fn messages(&self) -> usize {
        self.seen.lock().unwrap().messages
    }
}

pub(crate) fn config(node: NodeId, tls: TlsIdentity) -> QuicConfig {
    QuicConfig::new(CLUSTER, node, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), tls)
}

/// The configuration of a node whose handshakes do not time out during a test.
pub(crate) fn patient(ca: &Authority, node: NodeId) -> QuicConfig {
    let mut config = config(node, ca.node(node));
    config.handshake_timeout = WAIT_MAX;
    config
}

pub(crate) fn start(node: NodeId, tls: TlsIdentity) -> (Arc<QuicTransport>, Arc<Counting>) {
    start_with(config(node, tls))
}

pub(crate) fn start_with(config: QuicConfig) -> (Arc<QuicTransport>, Arc<Counting>) {
    let inbox = Arc::new(Counting::default());
    (QuicTransport::start(config, inbox.clone()).unwrap(), inbox)
}

/// Makes a node the only peer.
pub(crate) fn set_peer(transport: &QuicTransport, peer: NodeId, address: impl Display) {
    transport.set_peers(&[PeerAddress::new(peer, address.to_string())], None);
}

/// Adds a node to the peer set, with an address at which no node listens.
pub(crate) fn configure(transport: &QuicTransport, peer: NodeId) {
    set_peer(transport, peer, "127.0.0.1:1");
}

/// Starts a node whose only peer has an address at which no node listens.
pub(crate) fn start_with_peer(
    ca: &Authority,
    node: NodeId,
    peer: NodeId,
) -> (Arc<QuicTransport>, Arc<Counting>) {
    let (transport, inbox) = start(node, ca.node(node));
    configure(&transport, peer);
    (transport, inbox)
}

/// Waits until a condition holds. The failure shows the status of this transport.
pub(crate) async fn until_true(transport: &QuicTransport, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < WAIT_MAX, "{:?}", transport.status());
        tokio::task::yield_now().await;
    }
}

/// Waits until the status of every peer meets a condition.
pub(crate) async fn until(transport: &QuicTransport, wanted: impl Fn(&PeerStatus) -> bool) {
    until_true(transport, || transport.status().iter().all(&wanted)).await;
}

/// Starts a node that dials an endpoint in the place of its peer.
pub(crate) fn start_dialling(
    ca: &Authority,
    config: QuicConfig,
    peer: NodeId,
) -> (Arc<QuicTransport>, Arc<Counting>, Endpoint) {
    let endpoint = listen(ca, peer);
    let (transport, inbox) = start_with(config);
    set_peer(&transport, peer, endpoint.local_addr().unwrap());
    (transport, inbox, endpoint)
}

/// An endpoint in the place of the peer, which accepts the dials of the node under test.
pub(crate) fn listen(ca: &Authority, node: NodeId) -> Endpoint {
    let tls = server_config(&ca.node(node), Protocol::Peer).unwrap();
    Endpoint::server(tls, (Ipv4Addr::LOCALHOST, 0).into()).unwrap()
}

/// Dials the node under test in the place of a peer.
pub(crate) async fn dial(ca: &Authority, node: NodeId, to: &QuicTransport) -> Connection {
    let issued = ca.issue_to(&holder(node));
    raw_dial(Some(&issued), Protocol::Peer, to.local_addr()).await.unwrap()
}

/// As [`dial`], and sends these bytes on the first stream.
pub(crate) async fn dial_with(
    ca: &Authority,
    node: NodeId,
    to: &QuicTransport,
    bytes: &[u8],
) -> Connection {
    let connection = dial(ca, node, to).await;
    send_raw(&connection, bytes).await.unwrap();
    connection
}

/// Dials with this certificate or none, and accepts any certificate.
pub(crate) async fn raw_dial(
    issued: Option<&Issued>,
    protocol: Protocol,
    to: SocketAddr,
) -> Result<Connection, quinn::ConnectionError> {
    raw_dial_from(Ipv4Addr::LOCALHOST, issued, protocol, to).await
}

/// As [`raw_dial`], from this address.
pub(crate) async fn raw_dial_from(
    from: Ipv4Addr,
    issued: Option<&Issued>,
    protocol: Protocol,
    to: SocketAddr,
) -> Result<Connection, quinn::ConnectionError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptsAnyCertificate));
    let mut config = match issued {
        Some(issued) => {
            let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![issued.certificate_der()], key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![protocol.alpn().to_vec()];
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(config).unwrap();
    connect(from, quinn::ClientConfig::new(Arc::new(crypto)), to).await
}

/// Dials from an endpoint of its own at this address.
pub(crate) async fn connect(
    from: Ipv4Addr,
    config: quinn::ClientConfig,
    to: SocketAddr,
) -> Result<Connection, quinn::ConnectionError> {
    let endpoint = Endpoint::client((from, 0).into()).unwrap();
    endpoint.connect_with(config, to, SERVER_NAME).unwrap().await
}

/// The reason with which the other side closes a connection, during or after the handshake.
pub(crate) async fn close_reason(connection: Result<Connection, quinn::ConnectionError>) -> String {
    match connection {
        Ok(connection) => {
            tokio::time::timeout(WAIT_MAX, connection.closed()).await.unwrap().to_string()
        }
        Err(error) => error.to_string(),
    }
}

/// Waits until the other side closes a connection with this code, and a reason that contains this text.
pub(crate) async fn assert_closed(connection: &Connection, code: CloseCode, reason: &str) {
    let end = tokio::time::timeout(WAIT_MAX, connection.closed()).await.unwrap();
    let quinn::ConnectionError::ApplicationClosed(close) = &end else { panic!("{end}") };
    assert_eq!(close.error_code, code.into(), "{end}");
    assert!(end.to_string().contains(reason), "{reason:?} is not in {end}");
}

#[derive(Debug)]
struct AcceptsAnyCertificate;

impl rustls::client::danger::ServerCertVerifier for AcceptsAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        _: &[u8],
        _: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    raft_transport_quic::signature_methods!();
}

/// An append from node 1 to node 2 with about so many bytes of entries.
pub(crate) fn append(bytes: u64) -> Message {
    let entry = |index| Entry::command(LogId::new(Term(1), LogIndex(index)), vec![0; 256].into());
    let slice = LogSlice::new(LogId::ORIGIN, (1..=bytes / 256).map(entry).collect()).unwrap();
    let body =
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex::ZERO, round: Round(1) });
    Message { rpc: Rpc::new(Term(1), body).unwrap(), ..vote(ONE, TWO) }
}

pub(crate) fn vote(from: NodeId, to: NodeId) -> Message {
    Message {
        cluster: CLUSTER,
        group: GroupId(0),
        from,
        from_incarnation: Incarnation(1),
        to,
        to_incarnation: None,
        rpc: Rpc::new(Term(1), Body::RequestVoteResponse(RequestVoteResponse { granted: true }))
            .unwrap(),
    }
}

pub(crate) fn framed(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&length, content].concat()
}

pub(crate) fn frame(message: &Message) -> Vec<u8> {
    let mut content = Vec::new();
    wire::encode(message, &mut content);
    framed(&content)
}

/// A hello, and one message behind it.
pub(crate) fn with_vote(hello: &[u8], from: NodeId, to: NodeId) -> Vec<u8> {
    [hello, &frame(&vote(from, to))].concat()
}

/// A message of a kind that this release does not know, from node 1 to node 2.
pub(crate) fn frame_of_unknown_kind() -> Vec<u8> {
    const UNKNOWN_KIND: u8 = 100;
    let mut content = frame(&vote(ONE, TWO))[4..].to_vec();
    // The kind, and whether the vote was granted.
    content.truncate(content.len() - 2);
    content.extend([UNKNOWN_KIND, 1, 2, 3]);
    framed(&content)
}

/// The tag of the control stream and a hello of a release that supports version 1 only
/// (docs/internals/peer-protocol.md).
pub(crate) fn hello() -> Vec<u8> {
    hello_of(1, 1)
}

/// As [`hello`], of a release that supports these versions.
pub(crate) fn hello_of(lowest: u16, highest: u16) -> Vec<u8> {
    hello_with(lowest, highest, 77, 1)
}

/// As [`hello`], with this sequence number.
pub(crate) fn hello_numbered(sequence: u64) -> Vec<u8> {
    hello_with(1, 1, 77, sequence)
}

/// As [`hello`], of another process.
pub(crate) fn hello_after_restart() -> Vec<u8> {
    hello_with(1, 1, 78, 1)
}

/// As [`hello_of`] for versions 1 and 2, of the process with this number.
pub(crate) fn hello_of_process(instance: u64) -> Vec<u8> {
    hello_with(1, 2, instance, 1)
}

fn hello_with(lowest: u16, highest: u16, instance: u64, sequence: u64) -> Vec<u8> {
    let mut fields = [lowest.to_be_bytes(), highest.to_be_bytes()].concat();
    fields.extend(instance.to_be_bytes());
    fields.extend(sequence.to_be_bytes());
    fields.extend((1_u32 << 24).to_be_bytes());
    if highest >= 2 {
        // No claims.
        fields.extend([0; 1 + 4 * 8]);
    }
    [&[0], framed(&fields).as_slice()].concat()
}

pub(crate) async fn send_raw(
    connection: &Connection,
    bytes: &[u8],
) -> Result<(), quinn::WriteError> {
    let mut stream = connection.open_uni().await?;
    stream.write_all(bytes).await?;
    // Dropping the stream would finish it.
    std::mem::forget(stream);
    Ok(())
}
