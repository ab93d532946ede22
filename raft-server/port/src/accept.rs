//! Accepts connections and completes their handshakes.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quinn::{Connecting, Connection, Endpoint, Incoming};
use raft_transport_quic::tls::{self, PeerIdentity, Protocol};
use raft_transport_quic::{CloseCode, Handshake, HandshakeRuntime, is_withdrawn};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tracing::{debug, warn};

use super::connection::{self, Application};
use super::context::{ConnectionSlot, Context};
use super::error::ConnectionError;
use super::status_only::StatusOnly;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client_api::accept";

/// The most time that a handshake may take.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const TOO_MANY: &str = "too many clients are connected";

/// Accepts connections until `stop` changes or the endpoint is closed. Runs on the thread of the
/// handshakes.
pub(super) async fn accept(
    endpoint: Endpoint,
    context: Arc<Context>,
    application: Weak<dyn Application>,
    mut stop: watch::Receiver<bool>,
) {
    let handshakes_max = context.config.handshakes_max.max(1);
    let half_open = Arc::new(Semaphore::new(handshakes_max));
    loop {
        let next = async {
            // While too many connections are half open, further ones wait in the queue of the
            // endpoint.
            let permit = Arc::clone(&half_open).acquire_owned().await.ok()?;
            Some((permit, endpoint.accept().await?))
        };
        let next = tokio::select! {
            next = next => next,
            _ = stop.changed() => return,
        };
        let Some((permit, incoming)) = next else { return };
        if context.is_full() {
            context.log_refusal(incoming.remote_address(), &TOO_MANY);
            incoming.refuse();
        } else if half_open.available_permits() < handshakes_max / 2
            && !incoming.remote_address_validated()
        {
            // Under load a client must prove that it receives packets at its address before the
            // handshake costs more. `retry` fails for validated addresses only.
            let _ = incoming.retry();
        } else {
            begin(&context, Weak::clone(&application), incoming, permit, stop.clone());
        }
    }
}

fn begin(
    context: &Arc<Context>,
    application: Weak<dyn Application>,
    incoming: Incoming,
    permit: OwnedSemaphorePermit,
    mut stop: watch::Receiver<bool>,
) {
    let from = incoming.remote_address();
    let config = context.buffers.next_config();
    let (handshake, connecting) = HandshakeRuntime::begin(|| incoming.accept_with(config));
    let connecting = match connecting {
        Ok(connecting) => connecting,
        Err(error) => return context.log_refusal(from, &error),
    };
    let context = Arc::clone(context);
    tokio::spawn(async move {
        let authenticated = tokio::select! {
            authenticated = tokio::time::timeout(
                HANDSHAKE_TIMEOUT,
                authenticate(&context, handshake, connecting),
            ) => authenticated,
            _ = stop.changed() => return,
        };
        drop(permit);
        match authenticated {
            Ok(Ok((connection, identity, slot))) => {
                let runtime = context.runtime.clone();
                let serving = serve(connection, identity, slot, application, stop);
                runtime.spawn(raft_inline_tasks::inline(serving));
            }
            Ok(Err(Unserved::Refused(reason))) => context.log_refusal(from, &reason),
            // A client connects to several nodes, and ends once one of them has responded.
            Ok(Err(Unserved::Withdrawn)) | Err(_) => {
                debug!(target: TARGET, %from, "a client did not complete its handshake");
            }
        }
    });
}

/// Why a connection is not served.
enum Unserved {
    /// The client has given it up.
    Withdrawn,
    /// The node refuses it.
    Refused(String),
}

/// Completes the handshake, checks the certificate and acquires a slot for the connection.
async fn authenticate(
    context: &Arc<Context>,
    handshake: Handshake,
    connecting: Connecting,
) -> Result<(Connection, PeerIdentity, ConnectionSlot), Unserved> {
    let connection = connecting.await.map_err(|error| {
        if is_withdrawn(&error) {
            Unserved::Withdrawn
        } else {
            Unserved::Refused(error.to_string())
        }
    })?;
    let identity = tls::accepted_identity(&connection, Protocol::Client, context.config.cluster)
        .map_err(|refusal| {
            refusal.close(&connection);
            Unserved::Refused(refusal.to_string())
        })?;
    let Some(slot) = ConnectionSlot::acquire(context) else {
        connection.close(CloseCode::Overloaded.into(), TOO_MANY.as_bytes());
        return Err(Unserved::Refused(TOO_MANY.to_owned()));
    };
    handshake.complete();
    Ok((connection, identity, slot))
}

async fn serve(
    connection: Connection,
    identity: PeerIdentity,
    slot: ConnectionSlot,
    application: Weak<dyn Application>,
    stop: watch::Receiver<bool>,
) {
    let (context, Some(application)) = (slot.context(), application.upgrade()) else { return };
    let from = connection.remote_address();
    debug!(target: TARGET, %from, client = %identity, "a client connected");
    let buffers = context.buffers.of(&connection);
    let admin = context.subject.node();
    let status_only = admin
        .and_then(|admin| Some(StatusOnly { admin, reason: admin.admission.lack_of_roles()? }));
    let application: &dyn Application = match &status_only {
        Some(status_only) => status_only,
        None => &*application,
    };
    let until_other_application = async {
        let Some(admin) = admin else { return std::future::pending().await };
        admin.admission.until_lack_of_roles_is(status_only.is_none()).await;
    };
    let served = tokio::select! {
        biased;
        () = until_other_application => Err(ConnectionError::Roles),
        refused = context.subject.until_refused(context.config.node, identity.node()) => {
            Err(ConnectionError::Certificate(refused.to_string()))
        }
        served =
            connection::serve(&connection, &identity, context, application, buffers.sizes, stop) => served,
        reason = context.config.tls.until_refused(&connection) => {
            Err(ConnectionError::Certificate(reason))
        }
    };
    if let Err(error) = served {
        if let Some(suppressed) = context.close_log.allow() {
            warn!(target: TARGET, %from, client = %identity, %error, suppressed, "closing a client's connection");
        }
        connection.close(error.code().into(), error.to_string().as_bytes());
    }
}
