//! Serves one connection: TLS, then HTTP/2 or HTTP/1.1 within limits.

use std::convert::Infallible;
use std::fmt::Display;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hyper::Version;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use raft_transport_quic::tls::PeerIdentity;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::cork::Corked;
use super::peer::{Peer, Port};
use super::preface::Begun;
use super::request;
use crate::service::Caller;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::etcd_api::connection";

const EXCLUDED: &str = "this node takes no part in its cluster: `raft-server status` shows why";
/// The time limit of the handshake, and of the first bytes of HTTP.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit of the head of an HTTP/1.1 request, and of an idle connection between two of them.
const HEAD_TIME_MAX: Duration = Duration::from_secs(120);
const HEAD_BYTES_MAX: u32 = 16 << 10;
const HEADERS_MAX: usize = 64;
/// Streams of one connection. Kubernetes has a watch for each kind of object.
const STREAMS_MAX: u32 = 16_384;
/// Streams that a client has reset before they were accepted. With more, the connection is closed.
const RESETS_MAX: usize = 4096;
/// Received bytes that no call has read yet.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// An idle connection is probed, so that the watches and locks of a client that is gone end.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIME_MAX: Duration = Duration::from_secs(30);

/// A node that is excluded from its cluster speaks no HTTP/2. Clients of gRPC send no call to a member to which they
/// cannot connect, and they repeat no write that was refused. Probes and metrics are served with HTTP/1.1.
#[derive(Clone)]
pub(super) struct Acceptors {
    usual: TlsAcceptor,
    excluded: TlsAcceptor,
}

impl Acceptors {
    pub(super) fn new(config: &ServerConfig) -> Self {
        let with = |protocols: &[&str]| {
            let mut config = config.clone();
            config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
            TlsAcceptor::from(Arc::new(config))
        };
        Self { usual: with(&["h2", "http/1.1"]), excluded: with(&["http/1.1"]) }
    }
}

pub(super) async fn serve(
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<Acceptors>,
    port: Arc<Port>,
) {
    // Without it a response may wait for an acknowledgement.
    let _ = stream.set_nodelay(true);
    // HTTP/1.1 has no pings.
    let _ = sockopt::set_socket_keepalive(&stream, true)
        .and_then(|()| sockopt::set_tcp_keepidle(&stream, PING_INTERVAL))
        .and_then(|()| sockopt::set_tcp_keepintvl(&stream, PING_TIME_MAX / 8));
    let access = &port.config.clients.access;
    let Some(tls) = tls else {
        let is_local = stream.local_addr().is_ok_and(|own| own.ip().to_canonical().is_loopback());
        let caller = Caller::new(access.grants_without_certificate(), from.ip(), false);
        return serve_http(stream, Peer::new(Arc::clone(&port), caller, is_local)).await;
    };
    let is_excluded = port.services.is_excluded();
    let tls = if is_excluded { tls.excluded } else { tls.usual };
    let stream = match timeout(HANDSHAKE_TIME_MAX, tls.accept(stream)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(_)) if is_excluded => return log_refusal(&port, from, &EXCLUDED),
        // A probe of a load balancer.
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::UnexpectedEof => return,
        Ok(Err(error)) => {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            let remedy = if matches!(
                cause,
                Some(tokio_rustls::rustls::Error::NoCertificatesPresented)
            ) {
                "give the client a certificate, or set etcd_security to `tls` for logins with a password"
            } else {
                "this port has TLS (etcd_security), so its URL begins with https://"
            };
            return log_refusal(&port, from, &format_args!("{error}; {remedy}"));
        }
        Err(_) => return log_refusal(&port, from, &"the TLS handshake takes too long"),
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let grants = match chain.first().map(|own| PeerIdentity::from_certificate(own)) {
        None => access.grants_without_certificate(),
        Some(Ok(holder)) if holder.cluster() == port.config.clients.cluster => {
            access.grants(&holder)
        }
        Some(Ok(holder)) => {
            return log_refusal(&port, from, &format_args!("{holder} is of another cluster"));
        }
        Some(Err(error)) => return log_refusal(&port, from, &error),
    };
    let peer = Peer::new(Arc::clone(&port), Caller::new(grants, from.ip(), true), false);
    tokio::select! {
        biased;
        () = serve_http(stream, peer) => {}
        reason = port.config.tls().until_client_refused(&chain), if !chain.is_empty() => {
            log_refusal(&port, from, &reason);
        }
    }
}

pub(super) fn log_refusal(port: &Port, from: SocketAddr, reason: &dyn Display) {
    if let Some(suppressed) = port.refusal_log.allow() {
        let reason = reason.to_string();
        tracing::warn!(target: TARGET, %from, suppressed, "refused a connection of a client of etcd: {}", reason.escape_debug());
    }
}

async fn serve_http(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, peer: Peer) {
    let executor = peer.executor.clone();
    let mut builder = Builder::new(executor.clone());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(4 * HEAD_BYTES_MAX as usize)
        .max_headers(HEADERS_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(RESETS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIME_MAX);
    let mut stopping = peer.port.stopping.subscribe();
    let Ok(Some(stream)) = timeout(HANDSHAKE_TIME_MAX, Begun::read(stream)).await else { return };
    let (services, is_http2) = (peer.port.services.clone(), stream.version == Version::HTTP_2);
    if is_http2 && services.is_excluded() {
        return;
    }
    let peer = Arc::new(peer);
    let service =
        service_fn(|request| request::respond(Arc::clone(&peer), request).map(Ok::<_, Infallible>));
    let version = stream.version;
    let stream = Corked::new(stream, version);
    let connection = async {
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream.clone()), service));
        tokio::select! {
            biased;
            _ = connection.as_mut() => return,
            _ = stopping.wait_for(|stops| *stops).map(drop) => {}
            () = services.until_excluded(), if is_http2 => {}
        }
        connection.as_mut().graceful_shutdown();
        // The client has left, or has broken the protocol.
        let _ = connection.await;
    };
    let connection = async {
        tokio::select! {
            biased;
            () = connection => {}
            () = peer.unsent.until_in_the_way() => {
                if let Some(suppressed) = peer.port.refusal_log.allow() {
                    let client = peer.caller.identity(None);
                    tracing::warn!(target: TARGET, client, suppressed, "closing a connection whose client does not read its responses");
                }
            }
        }
    };
    executor.run(connection, |cx| stream.poll_send(cx)).await;
}
