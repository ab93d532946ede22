//! Accepts the connections of the JSON port, and ends those that make no progress.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use raft_server_node::BoxError;
use raft_server_node::typed::RequestTypes;
use raft_transport_quic::tls::{
    ClientCertificates, PeerIdentity, Refusal, TlsError, TlsIdentity, tcp_server_config,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::routes;
use crate::accept::{HANDSHAKE_TIMEOUT, TOO_MANY};
use crate::connection::WRITE_TIMEOUT;
use crate::context::{ConnectionSlot, Context};
use crate::typed::Typed;
use crate::typed::client::Client;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::json";

/// The time from a response to the head of the next request.
const IDLE_TIME_MAX: Duration = Duration::from_secs(120);

/// The buffer of a connection, and so the longest head of a request.
const BUFFER_BYTES_MAX: usize = 16 << 10;

/// After a failed `accept`, as when the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(in crate::typed) fn acceptor(tls: &TlsIdentity) -> Result<TlsAcceptor, TlsError> {
    let mut config = tcp_server_config(tls, ClientCertificates::Required)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Serves clients until `stop` is set and their requests have ended. Dropping it closes every connection.
pub(in crate::typed) async fn accept<M: RequestTypes + 'static>(
    listener: TcpListener,
    tls: TlsAcceptor,
    context: Arc<Context>,
    port: Arc<Typed<M>>,
    mut stop: watch::Receiver<bool>,
) {
    if let Ok(address) = listener.local_addr() {
        tracing::info!(target: TARGET, %address, "listening for clients that use JSON");
    }
    let handshakes = Arc::new(Semaphore::new(context.config.handshakes_max.max(1)));
    let mut connections = JoinSet::new();
    loop {
        let next = async {
            let permit = Arc::clone(&handshakes).acquire_owned().await.expect("it is never closed");
            (permit, listener.accept().await)
        };
        let (permit, accepted) = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            Some(_) = connections.join_next() => continue,
            next = next => next,
        };
        let Ok((stream, from)) = accepted.inspect_err(|error| {
            if let Some(suppressed) = context.close_log.allow() {
                tracing::warn!(target: TARGET, %error, suppressed, "cannot accept a connection: check the limit of open files");
            }
        }) else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (tls, context, port, mut stop) =
            (tls.clone(), Arc::clone(&context), Arc::clone(&port), stop.clone());
        connections.spawn(async move {
            let authenticated = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                authenticated = authenticate(&context, &tls, stream, permit) => authenticated,
            };
            match authenticated {
                Ok((stream, identity, _slot)) => {
                    serve(stream, from, &Client::new(&port, &identity, stop.clone()), stop).await;
                }
                Err(reason) => context.log_refusal(from, &reason),
            }
        });
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn authenticate(
    context: &Arc<Context>,
    tls: &TlsAcceptor,
    stream: TcpStream,
    _handshake: OwnedSemaphorePermit,
) -> Result<(TlsStream<TcpStream>, PeerIdentity, ConnectionSlot), BoxError> {
    stream.set_nodelay(true)?;
    let accepted = timeout(HANDSHAKE_TIMEOUT, Box::pin(tls.accept(stream))).await;
    let stream = accepted.map_err(|_| "it has not completed its TLS handshake")??;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let found = PeerIdentity::from_certificate(certificate.ok_or("it has no certificate")?)?;
    if found.cluster() != context.config.cluster {
        return Err(Refusal::WrongCluster { expected: context.config.cluster, found }.into());
    }
    Ok((stream, found, ConnectionSlot::acquire(context).ok_or(TOO_MANY)?))
}

async fn serve<M: RequestTypes>(
    stream: TlsStream<TcpStream>,
    from: SocketAddr,
    client: &Client<'_, M>,
    mut stop: watch::Receiver<bool>,
) {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let ((is_busy, activity), unwritten) = (watch::channel(false), Arc::new(()));
    let admission = &client.port.admin.admission;
    let is_serving = admission.lack_of_roles().is_none();
    let respond = |request| async {
        is_busy.send_replace(true);
        let response = Box::pin(routes::respond(client, request, Arc::clone(&unwritten))).await;
        is_busy.send_replace(false);
        Ok::<_, Infallible>(response)
    };
    let mut builder = http1::Builder::new();
    builder.max_buf_size(BUFFER_BYTES_MAX);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service_fn(respond)));
    let served = async {
        tokio::select! {
            biased;
            served = connection.as_mut() => return served,
            _ = stop.wait_for(|stop| *stop) => {}
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    };
    tokio::select! {
        biased;
        () = admission.until_lack_of_roles_is(true), if is_serving => {}
        reason = admission.until_refused(client.identity.node()) => {
            tracing::warn!(target: TARGET, %from, client = client.name, %reason, "closing a client's connection");
        }
        reason = client.port.admin.config.tls.until_client_refused(&chain) => {
            tracing::warn!(target: TARGET, %from, client = client.name, reason, "closing a client's connection");
        }
        // An error is the client's: it has left, or has sent something other than HTTP.
        _ = served => {}
        () = until_stuck(activity, &unwritten) => {}
    }
}

/// Returns when a connection is idle, or its client does not read. A response holds `unwritten`, and a part of the budgets.
async fn until_stuck(mut is_busy: watch::Receiver<bool>, unwritten: &Arc<()>) {
    loop {
        let _ = is_busy.wait_for(|is_busy| !is_busy).await;
        let stuck = async {
            sleep(WRITE_TIMEOUT).await;
            if Arc::strong_count(unwritten) == 1 {
                sleep(IDLE_TIME_MAX - WRITE_TIMEOUT).await;
            }
        };
        tokio::select! {
            biased;
            Ok(()) = is_busy.changed() => {}
            () = stuck => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unread_response_ends_a_connection_sooner_than_idleness_and_a_long_wait_does_not() {
        let ((is_busy, activity), unwritten) = (watch::channel(true), Arc::new(()));
        let stuck = || until_stuck(activity.clone(), &unwritten);
        timeout(10 * IDLE_TIME_MAX, stuck()).await.unwrap_err();
        is_busy.send_replace(false);
        for (response, time) in
            [(Some(Arc::clone(&unwritten)), WRITE_TIMEOUT), (None, IDLE_TIME_MAX)]
        {
            let began = Instant::now();
            stuck().await;
            assert_eq!(began.elapsed(), time);
            drop(response);
        }
    }
}
