//! Serves one connection: TLS, then HTTP/2 or HTTP/1.1 within limits.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use h2::server::SendResponse;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use raft_core::NodeId;
use raft_server_store::access::Grants;
use raft_transport_quic::tls::{
    ClientCertificates, PeerIdentity, TcpCertificate, chain_not_after, common_name,
};
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::{CertificateError, Error as TlsError};

use super::config::{ClientNames, EtcdApiConfig};
use super::cork::Corked;
use super::estimate_ping::HeldPing;
use super::http2::{self, HEAD_BYTES_MAX, PING_INTERVAL, PING_TIME_MAX};
use super::peer::{Peer, Port};
use super::preface::Begun;
use super::request;
use super::request_body::RequestBody;
use super::socket::{Source, Stream};
use crate::service::{Caller, when_woken};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::etcd_api::connection";

const EXCLUDED: &str = "this node takes no part in its cluster: `raft-server status` shows why";
/// The time limit of the handshake, and of the first bytes of HTTP.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit of the head of an HTTP/1.1 request, and of an idle connection between two of them.
const HEAD_TIME_MAX: Duration = Duration::from_secs(120);
const HEADERS_MAX: usize = 64;
/// So long before its certificate expires, a client is told to make further calls on a new connection. Its calls in
/// progress end in that time, and a client that has renewed its certificate presents that one.
const RECONNECT_BEFORE_EXPIRY: Duration = Duration::from_secs(10);

/// A node that is excluded from its cluster speaks no HTTP/2. Clients of gRPC send no call to a member to which they
/// cannot connect, and they repeat no write that was refused. Probes and metrics are served with HTTP/1.1.
pub(super) struct Ready {
    usual: TlsAcceptor,
    excluded: TlsAcceptor,
    certificate: TcpCertificate,
}

/// The TLS of a port, which is set up as soon as the port has its certificate.
#[derive(Clone)]
pub(super) struct Acceptors {
    clients: ClientCertificates,
    ready: Arc<OnceLock<Ready>>,
}

impl Acceptors {
    pub(super) fn new(clients: ClientCertificates) -> Self {
        Self { clients, ready: Arc::default() }
    }

    /// `None` while the certificate is awaited.
    pub(super) fn ready(&self, config: &EtcdApiConfig) -> io::Result<Option<&Ready>> {
        if let Some(ready) = self.ready.get() {
            return Ok(Some(ready));
        }
        let Some(certificate) = config.tls() else { return Ok(None) };
        let ciphers = config.ciphers.clone().unwrap_or_default();
        let server = certificate.server_config(self.clients, &ciphers).map_err(io::Error::other)?;
        let with = |protocols: &[&str]| {
            let mut server = server.clone();
            server.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
            TlsAcceptor::from(Arc::new(server))
        };
        let (usual, excluded) = (with(&["h2", "http/1.1"]), with(&["http/1.1"]));
        Ok(Some(self.ready.get_or_init(|| Ready { usual, excluded, certificate })))
    }
}

/// Serves an accepted connection. `accepts_plain`: the client decides whether it uses `tls`.
pub(super) async fn serve_accepted(
    (stream, from): (Stream, Source),
    (mut tls, accepts_plain): (Option<Acceptors>, bool),
    port: Arc<Port>,
) {
    if accepts_plain {
        let Ok(Ok(has_tls)) = timeout(HANDSHAKE_TIME_MAX, stream.begins_with_tls()).await else {
            return;
        };
        tls = tls.filter(|_| has_tls);
    }
    match stream {
        Stream::Tcp(stream) => serve_tcp(stream, from, tls, port).await,
        Stream::Unix(stream) => serve(stream, (from, false), tls, port).await,
    }
}

async fn serve_tcp(stream: TcpStream, from: Source, tls: Option<Acceptors>, port: Arc<Port>) {
    // Without it a response may wait for an acknowledgement.
    let _ = stream.set_nodelay(true);
    // HTTP/1.1 has no pings.
    let _ = sockopt::set_socket_keepalive(&stream, true)
        .and_then(|()| sockopt::set_tcp_keepidle(&stream, PING_INTERVAL))
        .and_then(|()| sockopt::set_tcp_keepintvl(&stream, PING_TIME_MAX / 8));
    let is_local = stream.local_addr().is_ok_and(|own| own.ip().to_canonical().is_loopback());
    serve(stream, (from, is_local), tls, port).await;
}

/// `is_local`: the client has connected to a loopback address.
async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    (from, is_local): (Source, bool),
    tls: Option<Acceptors>,
    port: Arc<Port>,
) {
    let Some(tls) = tls else {
        let grants = port.config.clients.access.grants_without_certificate();
        let caller = Caller::new(grants, from.ip(), port.config.accepts_plain_passwords);
        return serve_http(stream, Peer::new(Arc::clone(&port), caller, is_local), None).await;
    };
    let ready = match tls.ready(&port.config) {
        Ok(Some(ready)) => ready,
        Ok(None) => {
            return log_refusal(
                &port,
                from,
                &"the certificate of this port is not valid: renew it",
            );
        }
        Err(error) => return log_refusal(&port, from, &error),
    };
    let is_excluded = port.services.readiness.is_excluded();
    let tls = if is_excluded { &ready.excluded } else { &ready.usual };
    let stream = match timeout(HANDSHAKE_TIME_MAX, tls.accept(stream)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(_)) if is_excluded => return log_refusal(&port, from, &EXCLUDED),
        // A probe of a load balancer. HAProxy ends it with a reset, and would use up the lines of the log.
        Ok(Err(error))
            if matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
            ) =>
        {
            return;
        }
        Ok(Err(error)) => {
            return log_refusal(&port, from, &explained(&error));
        }
        Err(_) => return log_refusal(&port, from, &"the TLS handshake takes too long"),
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let presented = chain.first().map(|own| &own[..]);
    let grants = match grants(&port.config, presented) {
        Ok(grants) => grants,
        Err(reason) => return log_refusal(&port, from, &reason),
    };
    let mut caller = Caller::new(grants, from.ip(), true);
    if port.config.client_names == ClientNames::CommonName && !chain.is_empty() {
        caller = caller.with_common_name();
    }
    let peer = Peer::new(Arc::clone(&port), caller, false);
    let certificate = &ready.certificate;
    // A client that connects within that time is not told, so that it does not reconnect again and again.
    let left = chain_not_after(&chain).and_then(|end| end.duration_since(SystemTime::now()).ok());
    let reconnect_after = left.and_then(|left| left.checked_sub(RECONNECT_BEFORE_EXPIRY));
    tokio::select! {
        biased;
        reason = port.admission.until_refused(node_in(&port.config, presented)) => {
            log_refusal(&port, from, &reason);
        }
        () = serve_http(stream, peer, reconnect_after) => {}
        reason = certificate.until_client_refused(&chain), if !chain.is_empty() => {
            log_refusal(&port, from, &reason);
        }
    }
}

/// The rights of the holder of a verified certificate, or why it is refused.
fn grants(config: &EtcdApiConfig, certificate: Option<&[u8]>) -> Result<Grants, String> {
    let access = &config.clients.access;
    let name = match (certificate, config.client_names) {
        (None, _) | (_, ClientNames::None) => None,
        (Some(certificate), ClientNames::CommonName) => common_name(certificate),
        (Some(certificate), ClientNames::Uri | _) => {
            let holder = PeerIdentity::from_certificate(certificate).map_err(|error| {
                format!("{error}; for certificates as etcd has them, set client_identity to `common-name`")
            })?;
            if holder.cluster() != config.clients.cluster {
                return Err(format!("{holder} is of another cluster"));
            }
            // An authority of clients must not confer the roles of a node.
            if holder.node().is_some() && config.has_own_certificate() {
                return Err(format!(
                    "{holder} is no client, and this port has authorities of clients only"
                ));
            }
            return Ok(access.grants(&holder));
        }
    };
    Ok(name.map_or_else(|| access.grants_without_certificate(), |it| access.grants_by_name(it)))
}

/// The node of this cluster that a certificate names, whichever part of it names the client.
fn node_in(config: &EtcdApiConfig, certificate: Option<&[u8]>) -> Option<NodeId> {
    let holder = PeerIdentity::from_certificate(certificate?).ok()?;
    holder.node().filter(|_| holder.cluster() == config.clients.cluster)
}

/// Why a handshake has failed, and what an operator can do.
fn explained(error: &io::Error) -> String {
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(TlsError::InvalidCertificate(CertificateError::Other(cause))) => {
            return cause.to_string();
        }
        Some(TlsError::NoCertificatesPresented) => {
            "; give the client a certificate, or set etcd_security to `tls` for logins with a password"
        }
        Some(TlsError::InvalidMessage(_)) => {
            "; this port has TLS (etcd_security), so its URL begins with https://"
        }
        Some(TlsError::PeerIncompatible(_)) => {
            "; the client has none of the versions or cipher suites of this port"
        }
        Some(TlsError::AlertReceived(_)) => {
            "; the client has refused: it must trust the authority of this port, whose certificate must name the host"
        }
        Some(_) | None => "",
    };
    format!("{error}{remedy}")
}

pub(super) fn log_refusal(port: &Port, from: Source, reason: &dyn Display) {
    if let Some(suppressed) = port.refusal_log.allow() {
        let reason = reason.to_string();
        tracing::warn!(target: TARGET, %from, suppressed, "refused a connection of a client of etcd: {} (rejected connection on client endpoint)", reason.escape_debug());
    }
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Peer,
    reconnect_after: Option<Duration>,
) {
    let (mut stopping, ping) = (peer.port.stopping.subscribe(), HeldPing::default());
    let begun = timeout(HANDSHAKE_TIME_MAX, Begun::read(stream, ping.clone())).await;
    let Ok(Some(stream)) = begun else { return };
    let (version, peer) = (stream.version, Arc::new(peer));
    let (services, is_http2) = (&peer.port.services, version == Version::HTTP_2);
    if is_http2 && (services.readiness.is_excluded() || peer.lack_of_roles.is_some()) {
        return;
    }
    let stream = Corked::new(stream, version, ping);
    let closing = async {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stops| *stops).map(drop) => {}
            () = services.readiness.until_excluded(), if is_http2 => {}
            () = sleep(reconnect_after.unwrap_or_default()), if reconnect_after.is_some() => {}
        }
    };
    let connection = async {
        if is_http2 {
            let streams_max = peer.port.config.streams_max;
            http2::serve(&stream, streams_max, closing, |request, reply| {
                accept(&peer, request, reply)
            })
            .await;
        } else {
            Box::pin(serve_http1(stream.clone(), &peer, closing)).await;
        }
    };
    let connection = async {
        tokio::select! {
            biased;
            () = peer.port.admission.until_lack_of_roles_is(peer.lack_of_roles.is_none()) => {}
            () = connection => {}
            () = when_woken(peer.unsent.until_in_the_way()) => {
                if let Some(suppressed) = peer.port.refusal_log.allow() {
                    let client = peer.caller.identity(None);
                    tracing::warn!(target: TARGET, client, suppressed, "closing a connection whose client does not read its responses");
                }
            }
        }
    };
    peer.executor.run(connection, |cx| stream.poll_send(cx)).await;
}

fn accept(peer: &Arc<Peer>, request: Request<RequestBody>, reply: SendResponse<Bytes>) {
    let ((head, body), own) = (request.into_parts(), Arc::clone(peer));
    peer.executor.execute(Box::pin(async move {
        // A stream does not keep its headers.
        let peer = &own;
        let response = async move { request::respond(peer, &head, body).await };
        http2::answer(reply, pin!(response), &peer.unsent).await;
    }));
}

async fn serve_http1(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: &Arc<Peer>,
    closing: impl Future<Output = ()>,
) {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(4 * HEAD_BYTES_MAX as usize)
        .max_headers(HEADERS_MAX);
    let service = service_fn(|request: Request<Incoming>| {
        let ((head, body), peer) = (request.into_parts(), Arc::clone(peer));
        async move {
            Ok::<_, Infallible>(request::respond(&peer, &head, RequestBody::Http1(body)).await)
        }
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        _ = connection.as_mut() => return,
        () = closing => {}
    }
    connection.as_mut().graceful_shutdown();
    // The client has left, or has broken the protocol.
    let _ = connection.await;
}
