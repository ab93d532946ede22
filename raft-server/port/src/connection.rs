//! Serves one client: reads requests, has them served concurrently, writes the responses.
//!
//! One task does all of this. Responses that are ready together are sent in one write. The task
//! reads nothing while it writes or while too many requests are in flight: flow control then stops
//! a client that does not read its responses.
//!
//! Requests in flight continue during a write. Some hold what all clients share, such as a thread that reads
//! from the disk, or are the next to get it: they must not wait for a client that does not read.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quinn::{Connection, RecvStream, SendStream};
use raft_server_protocol::wire::{
    ClientHello, Extensions, FrameError, FrameReader, GroupSelection, HELLO_BYTES_MAX,
    REQUEST_BYTES_MAX, Refusal, Response, ResponseBody, StatedHistory, negotiate, read_extensible,
    write_frame, write_response,
};
use raft_transport_quic::CloseCode;
use raft_transport_quic::tls::PeerIdentity;
use tokio::sync::watch;
use tokio::time::timeout;

use super::buffers::BufferSizes;
use super::calls::{CallHandler, Calls};
use super::context::Context;
use super::error::{ConnectionError, HELLO_TIMEOUT};
use super::in_flight::{InFlight, Requests, Served};
use super::incoming::Incoming;
use super::streams;
use crate::admin::Administration;
use crate::budgets::{Charge, ConnectionBudget};
use crate::subject::Selected;

/// The most time that a write of responses may take.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most time that a stream that is being closed waits until the client has read everything.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
/// Responses are written once they have this many bytes, even if more are ready.
const WRITE_BYTES: usize = 64 << 10;

/// The stream on which the hellos were exchanged, and what the client supports.
type Hello = (SendStream, RecvStream, FrameReader, Extensions);

/// What a port serves: the requests of a state machine, and the rights of its clients.
pub trait Application: Send + Sync {
    /// Serves a client with [`Accepted::serve`].
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>>;

    /// Whether it serves a [`PositionedRequest`](raft_server_protocol::wire::PositionedRequest). By default it does not.
    fn has_positions(&self) -> bool {
        false
    }
}

/// The connection of an authenticated client, after the hello exchange.
#[derive(Debug)]
pub struct Accepted<'a> {
    /// The holder of its certificate.
    pub identity: &'a PeerIdentity,
    /// Where it comes from.
    pub address: std::net::SocketAddr,
    pub(crate) selected: Selected,
    connection: &'a Connection,
    context: &'a Context,
    buffers: BufferSizes,
    hello: Hello,
    pub(crate) stop: watch::Receiver<bool>,
}

/// Serves a client until it closes the connection or the node stops.
pub(super) async fn serve(
    connection: &Connection,
    identity: &PeerIdentity,
    context: &Context,
    application: &dyn Application,
    buffers: BufferSizes,
    mut stop: watch::Receiver<bool>,
) -> Result<(), ConnectionError> {
    let exchanged = tokio::select! {
        exchanged = timeout(HELLO_TIMEOUT, exchange_hellos(connection, context, application, buffers)) => exchanged,
        () = stop_requested(&mut stop) => return Ok(()),
    };
    let (hello, selected, stated) = match exchanged {
        Ok(Ok(Some(exchanged))) => exchanged,
        // A client connects to several nodes, and ends once one of them has responded.
        Ok(Err(error)) if error.is_lost() => return Ok(()),
        Ok(Ok(None)) => return Ok(()),
        Ok(Err(error)) => return Err(error),
        Err(_) => return Err(ConnectionError::HelloTimeout),
    };
    let address = connection.remote_address();
    let recovery = until_further_recovery(selected.admin.clone().zip(stated));
    let accepted =
        Accepted { identity, address, selected, connection, context, buffers, hello, stop };
    tokio::select! {
        biased;
        served = application.serve(accepted) => served,
        () = recovery => Err(ConnectionError::Recovery),
    }
}

/// Waits until the node knows of a recovery that it has not stated. A client learns of it only from a hello.
async fn until_further_recovery(stated: Option<(Arc<Administration>, StatedHistory)>) {
    let Some((admin, stated)) = stated else { return std::future::pending().await };
    let mut history = admin.node.history();
    // This handle keeps the sender.
    let _ =
        history.wait_for(|it| it.replaces.iter().any(|id| !stated.replaces.contains(&id.0))).await;
}

impl Accepted<'_> {
    /// Passes on requests and calls, and writes their responses, until the connection ends.
    ///
    /// # Errors
    /// When the client violates the protocol, or does not read its responses.
    pub async fn serve(
        self,
        budget: &ConnectionBudget,
        served: impl Requests,
        handler: &impl CallHandler,
    ) -> Result<(), ConnectionError> {
        let Self { identity, selected, connection, context, buffers, hello, mut stop, .. } = self;
        let ((send, receive, reader, extensions), name) = (hello, identity.to_string());
        let admin = selected.admin.as_deref();
        let calls = Calls::new(admin, handler, budget, context.reply_bytes.of(&name));
        let stream_budget = context.streams.of(&name);
        let incoming = Incoming::new(receive, reader, budget.request_space());
        let mut requests =
            RequestStream { admin, buffers, send, out: Vec::new(), charges: Vec::new() };
        let served = tokio::select! {
            served = requests.run(InFlight::new(served), incoming, &mut stop) => served,
            error = streams::serve(connection, extensions.calls.then_some(&calls), &stream_budget) => Err(error),
        };
        match served {
            Ok(()) => requests.finish(connection).await,
            Err(error) if error.is_lost() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

async fn stop_requested(stop: &mut watch::Receiver<bool>) {
    // A listener that is dropped has stopped.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Accepts the client's stream and exchanges hellos on it; `None` if the client closed it.
async fn exchange_hellos(
    connection: &Connection,
    context: &Context,
    application: &dyn Application,
    buffers: BufferSizes,
) -> Result<Option<(Hello, Selected, Option<StatedHistory>)>, ConnectionError> {
    let Ok((mut send, mut receive)) = connection.accept_bi().await else { return Ok(None) };
    let mut reader = FrameReader::default();
    reader.limit(HELLO_BYTES_MAX);
    let mut chunk = [0; 256];
    let frame = loop {
        if let Some(frame) = reader.next_frame()? {
            break frame;
        }
        match receive.read(&mut chunk).await? {
            Some(bytes) => reader.extend(&chunk[..bytes]),
            None => return Ok(None),
        }
    };
    let client_hello: ClientHello = read_extensible(&frame)?;
    let extensions = Extensions::after::<ClientHello>(&frame);
    let server_hello = context.server_hello(buffers.requests_max);
    let mut out = Vec::new();
    let selected =
        context.subject.select(Extensions::selected_group::<ClientHello>(&frame), &context.config);
    let mut stated = None;
    match (extensions, selected.group.map(GroupSelection::of)) {
        (_, Some(group)) => {
            write_frame(
                &mut out,
                &(&server_hello, Extensions::SUPPORTED, Extensions::SESSIONS, group),
            )?;
        }
        (Some(_), None) if Extensions::has_sessions::<ClientHello>(&frame) => {
            let hello = (&server_hello, Extensions::SUPPORTED, Extensions::SESSIONS);
            let asked = selected.admin.as_ref().filter(|_| StatedHistory::is_requested(&frame));
            stated = asked.map(|admin| stated_history(admin));
            let history = stated.as_ref().map(|it| (StatedHistory::MARK, it));
            match (application.has_positions(), history) {
                (true, Some(it)) => write_frame(&mut out, &(hello, Extensions::POSITIONS, it))?,
                (true, None) => write_frame(&mut out, &(hello, Extensions::POSITIONS))?,
                (false, Some(it)) => write_frame(&mut out, &(hello, it))?,
                (false, None) => write_frame(&mut out, &hello)?,
            }
        }
        (Some(_), None) => write_frame(&mut out, &(&server_hello, Extensions::SUPPORTED))?,
        (None, None) => write_frame(&mut out, &server_hello)?,
    }
    send.write_all(&out).await?;
    // The client finds the same mismatch in the hello of the node, if it reads that before the
    // close.
    negotiate(&client_hello, &server_hello)?;
    reader.limit(REQUEST_BYTES_MAX);
    Ok(Some(((send, receive, reader, extensions.unwrap_or_default()), selected, stated)))
}

fn stated_history(admin: &Administration) -> StatedHistory {
    let history = admin.node.history_now();
    let replaces = history.replaces.iter().map(|it| it.0).collect();
    StatedHistory { id: history.id.map(|it| it.0), replaces }
}

/// The stream of requests after the hello exchange.
struct RequestStream<'a> {
    admin: Option<&'a Administration>,
    buffers: BufferSizes,
    send: SendStream,
    out: Vec<u8>,
    /// The charges of the responses in `out`.
    charges: Vec<Charge>,
}

impl RequestStream<'_> {
    async fn run(
        &mut self,
        mut in_flight: InFlight<impl Requests>,
        mut incoming: Incoming,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<(), ConnectionError> {
        let BufferSizes { requests_max, request_bytes_max, .. } = self.buffers;
        let has_room = |(count, bytes)| count < requests_max as usize && bytes < request_bytes_max;

        let mut open = !*stop.borrow();
        let mut stopping = pin!(stop_requested(stop));
        loop {
            while open
                && has_room(in_flight.limited())
                && let Some((frame, space)) = incoming.next()?
            {
                in_flight.add(&frame, space)?;
            }
            in_flight.requests.begin();
            if !open && in_flight.count() == 0 {
                return Ok(());
            }
            let is_below_limits = has_room(in_flight.limited());
            if !is_below_limits {
                incoming.pause();
            }
            tokio::select! {
                biased;
                served = in_flight.next() => {
                    self.respond(served)?;
                    while self.out.len() < WRITE_BYTES
                        && let Some(served) = in_flight.next().now_or_never()
                    {
                        self.respond(served)?;
                    }
                    tokio::select! {
                        biased;
                        written = self.flush() => written?,
                        never = in_flight.keep_serving() => match never {},
                    }
                }
                () = &mut stopping, if open => open = false,
                received = incoming.receive(), if open && is_below_limits => open = received?,
            }
        }
    }

    /// Adds a response to the next write.
    fn respond(&mut self, served: Served) -> Result<(), FrameError> {
        let Served { id, response: (body, charge), result, .. } = served;
        self.charges.extend(charge);
        let leader = self.admin.and_then(Administration::other_leader);
        let response = Response { id, body, leader };
        match write_response(&mut self.out, &response, &result) {
            Err(error @ FrameError::TooLarge { .. }) => {
                let reason = format!("the response is too large: {error}; request less at a time");
                let body = ResponseBody::Refused(Refusal::Invalid { reason });
                write_frame(&mut self.out, &Response { id, body, leader: response.leader })?;
            }
            written => written?,
        }
        Ok(())
    }

    /// Writes the responses.
    async fn flush(&mut self) -> Result<(), ConnectionError> {
        let written = timeout(WRITE_TIMEOUT, self.send.write_all(&self.out)).await;
        self.out.clear();
        self.out.shrink_to(2 * WRITE_BYTES);
        self.charges.clear();
        Ok(written.map_err(|_| ConnectionError::WriteTimeout)??)
    }

    /// Waits until the client has read everything, then closes the connection.
    async fn finish(&mut self, connection: &Connection) {
        if self.send.finish().is_ok() {
            // A client that takes longer loses the last responses and the outcomes in them.
            let _ = timeout(FINISH_TIMEOUT, self.send.stopped()).await;
        }
        connection.close(CloseCode::Shutdown.into(), b"the node shuts down");
    }
}
