//! One connection to one node: many requests in flight on one stream; responses arrive in any
//! order.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quinn::{RecvStream, SendStream};
use raft_server_protocol::wire::{
    Extensions, FrameError, FrameReader, REQUEST_BYTES_MAX, Response, ServerHello, read_response,
    write_frame_within,
};
use rustc_hash::FxHashMap;
use serde::Serialize;
use tokio::sync::{Notify, Semaphore, oneshot, watch};

use crate::reported_members::ReportedMembers;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client::connection";

/// How many chunks one read takes from the stream.
const READ_CHUNKS_MAX: usize = 32;
/// How many requests in flight a node permits on each connection if it has many.
const IN_FLIGHT_MAX_OF_MANY: u32 = 32;

/// Why a request has no response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequestError {
    /// It was not sent: a retry at another node is safe.
    NotSent(String),
    /// The connection was lost after the request may have been sent.
    Lost(String),
    /// It does not fit in a frame.
    Frame(FrameError),
}

/// A connection after the hello exchange, with its tasks.
#[derive(Debug)]
pub(crate) struct NodeConnection {
    connection: quinn::Connection,
    server_hello: ServerHello,
    extensions: Extensions,
    has_calls_in_sessions: bool,
    #[cfg_attr(
        not(feature = "typed"),
        expect(dead_code, reason = "only a typed client has positions")
    )]
    has_positions: bool,
    state: Mutex<State>,
    outgoing_ready: Notify,
    /// Notified when a request is sent while no other waits for a response.
    busy: Notify,
    /// Counts the reads that returned data.
    received: AtomicU64,
    /// Whether a response is due and nothing was received for the silence timeout.
    silent: watch::Sender<bool>,
    /// The members that the node has reported since its hello.
    members: ReportedMembers,
    in_flight: Semaphore,
    /// Locked while a call is written.
    writing_call: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    waiting: FxHashMap<u64, oneshot::Sender<(Response, Bytes)>>,
    /// The calls whose next reply is due.
    replies_due: usize,
    outgoing: Vec<u8>,
    lost: Option<String>,
}

impl NodeConnection {
    /// Starts to send requests on a connection after the hello exchange. `reader` contains the bytes that
    /// followed the hello of the node.
    pub(crate) fn start(
        connection: quinn::Connection,
        (server_hello, extensions): (ServerHello, Extensions),
        [has_calls_in_sessions, has_positions]: [bool; 2],
        (send, receive): (SendStream, RecvStream),
        reader: FrameReader,
    ) -> Arc<Self> {
        let connection = Arc::new(Self {
            connection,
            state: Mutex::default(),
            outgoing_ready: Notify::new(),
            busy: Notify::new(),
            received: AtomicU64::new(0),
            silent: watch::Sender::new(false),
            members: ReportedMembers::default(),
            in_flight: Semaphore::new(server_hello.in_flight_max.max(1) as usize),
            writing_call: tokio::sync::Mutex::default(),
            server_hello,
            extensions,
            has_calls_in_sessions,
            has_positions,
        });
        tokio::spawn(write(Arc::clone(&connection), send));
        tokio::spawn(read(Arc::clone(&connection), receive, reader));
        connection
    }

    /// Whether the connection is usable.
    pub(crate) fn is_open(&self) -> bool {
        self.state().lost.is_none()
    }

    /// Whether the connection is usable and the node responds.
    pub(crate) fn is_responsive(&self) -> bool {
        self.is_open() && !*self.silent.borrow()
    }

    /// Returns when the node is silent, at once if it is.
    pub(crate) async fn silent(&self) {
        // The sender exists as long as the connection.
        let _ = self.silent.subscribe().wait_for(|silent| *silent).await;
    }

    /// Returns when the node is not silent, or the connection is lost.
    pub(crate) async fn responsive(&self) {
        let _ = self.silent.subscribe().wait_for(|silent| !silent).await;
    }

    /// Marks the node as silent, or as not silent. Has no effect once the connection is lost: nothing would end
    /// that silence, and requests would wait for it.
    pub(crate) fn set_silent(&self, silent: bool) {
        let state = self.state();
        let silent = silent && state.lost.is_none();
        self.silent.send_if_modified(|now| std::mem::replace(now, silent) != silent);
        drop(state);
    }

    /// Whether the node has many clients. They must not all connect to another one at the same time:
    /// handshakes cost a node much more than requests.
    pub(crate) const fn is_one_of_many(&self) -> bool {
        self.server_hello.in_flight_max == IN_FLIGHT_MAX_OF_MANY
    }

    /// The QUIC connection.
    pub(crate) const fn quic(&self) -> &quinn::Connection {
        &self.connection
    }

    /// What the node has reported since its hello.
    pub(crate) const fn members(&self) -> &ReportedMembers {
        &self.members
    }

    /// A number that rises with what is received.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    pub(crate) fn record_received(&self) {
        self.received.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a response is due.
    pub(crate) fn is_waiting(&self) -> bool {
        let state = self.state();
        !state.waiting.is_empty() || state.replies_due > 0
    }

    /// Counts as a response that is due, until the result is dropped.
    pub(crate) fn expect_reply(&self) -> DueReply<'_> {
        self.state().replies_due += 1;
        self.busy.notify_one();
        DueReply(self)
    }

    /// Waits until no other call is being written. A node reads a call only once it has space for it, so one that
    /// waits for space must not use up the window of one that has it.
    pub(crate) async fn begin_call(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.writing_call.lock().await
    }

    pub(crate) const fn has_calls_in_sessions(&self) -> bool {
        self.has_calls_in_sessions
    }

    #[cfg(feature = "typed")]
    pub(crate) const fn has_positions(&self) -> bool {
        self.has_positions
    }

    /// What the node supports in addition to its version.
    pub(crate) const fn extensions(&self) -> Extensions {
        self.extensions
    }

    /// Returns when a request is sent, or the connection is lost.
    pub(crate) async fn busy(&self) {
        self.busy.notified().await;
    }

    /// The hello of the node.
    pub(crate) const fn server_hello(&self) -> &ServerHello {
        &self.server_hello
    }

    /// Sends a request and waits for its response. If the future is dropped, the response is
    /// discarded; the request may still take effect.
    pub(crate) async fn request(
        &self,
        body: &(impl Serialize + Sync),
    ) -> Result<(Response, Bytes), RequestError> {
        let Ok(_permit) = self.in_flight.acquire().await else {
            return Err(RequestError::NotSent(self.loss_reason()));
        };
        self.request_beyond_limit(body).await
    }

    /// As [`Self::request`], for one that does not count for the node's limit of requests in flight.
    pub(crate) async fn request_beyond_limit(
        &self,
        body: &(impl Serialize + Sync),
    ) -> Result<(Response, Bytes), RequestError> {
        let (response, pending) = {
            let (sender, response) = oneshot::channel();
            (response, self.enqueue(body, sender)?)
        };
        let received = response.await;
        drop(pending);
        received.map_err(|_| RequestError::Lost(self.loss_reason()))
    }

    /// Closes the connection; the responses to requests in flight are lost.
    pub(crate) fn close(&self, reason: &str) {
        self.lose(reason.to_owned());
        self.connection.close(0_u32.into(), reason.as_bytes());
    }

    fn enqueue(
        &self,
        body: &(impl Serialize + Sync),
        sender: oneshot::Sender<(Response, Bytes)>,
    ) -> Result<PendingResponse<'_>, RequestError> {
        let mut state = self.state();
        if let Some(reason) = &state.lost {
            return Err(RequestError::NotSent(reason.clone()));
        }
        let id = state.next_id;
        let was_empty = state.outgoing.is_empty();
        write_frame_within(&mut state.outgoing, &(id, body), REQUEST_BYTES_MAX)
            .map_err(RequestError::Frame)?;
        state.next_id += 1;
        let was_idle = state.waiting.is_empty();
        state.waiting.insert(id, sender);
        drop(state);
        if was_empty {
            self.outgoing_ready.notify_one();
        }
        if was_idle {
            self.busy.notify_one();
        }
        Ok(PendingResponse { connection: self, id })
    }

    fn complete(&self, response: (Response, Bytes)) {
        let waiting = self.state().waiting.remove(&response.0.id);
        if let Some(waiting) = waiting {
            // The caller may have been cancelled.
            let _ = waiting.send(response);
        }
    }

    /// Ends the requests in flight and sends no further ones.
    pub(crate) fn lose(&self, reason: String) {
        let waiting = {
            let mut state = self.state();
            if state.lost.is_none() {
                let address = self.connection.remote_address();
                tracing::debug!(target: TARGET, %address, reason, "connection lost");
                state.lost = Some(reason);
            }
            std::mem::take(&mut state.waiting)
        };
        self.set_silent(false);
        self.in_flight.close();
        self.outgoing_ready.notify_one();
        self.busy.notify_one();
        drop(waiting);
    }

    fn loss_reason(&self) -> String {
        self.state().lost.clone().unwrap_or_else(|| "the connection was closed".to_owned())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock, and every intermediate state is consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The entry of a request in flight; removed when the caller is cancelled as well.
struct PendingResponse<'a> {
    connection: &'a NodeConnection,
    id: u64,
}

impl Drop for PendingResponse<'_> {
    fn drop(&mut self) {
        self.connection.state().waiting.remove(&self.id);
    }
}

/// A reply on the stream of a call that is due.
pub(crate) struct DueReply<'a>(&'a NodeConnection);

impl Drop for DueReply<'_> {
    fn drop(&mut self) {
        self.0.state().replies_due -= 1;
    }
}

async fn write(connection: Arc<NodeConnection>, mut send: SendStream) {
    loop {
        connection.outgoing_ready.notified().await;
        // Other callers that are ready add their frames first: one write then sends them all.
        tokio::task::yield_now().await;
        let bytes = {
            let mut state = connection.state();
            if state.lost.is_some() {
                return;
            }
            std::mem::take(&mut state.outgoing)
        };
        if let Err(error) = send.write_chunk(bytes.into()).await {
            connection.close(&format!("cannot send: {error}"));
            return;
        }
    }
}

async fn read(connection: Arc<NodeConnection>, mut receive: RecvStream, mut reader: FrameReader) {
    let mut chunks = [const { Bytes::new() }; READ_CHUNKS_MAX];
    loop {
        loop {
            match reader
                .next_frame()
                .and_then(|frame| frame.map(|frame| read_response(&frame)).transpose())
            {
                Ok(Some(response)) => connection.complete(response),
                Ok(None) => break,
                Err(error) => {
                    return connection.close(&format!("invalid data from the node: {error}"));
                }
            }
        }
        match receive.read_chunks(&mut chunks).await {
            Ok(Some(filled)) => {
                connection.record_received();
                for chunk in &mut chunks[..filled] {
                    reader.extend(&std::mem::take(chunk));
                }
            }
            Ok(None) => return connection.close("the node closed the stream"),
            Err(error) => return connection.close(&error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::super::dial::tests::{accept_one, node_and_dialler};

    #[tokio::test]
    async fn lost_connection_does_not_become_silent() {
        let (endpoint, dialler) = node_and_dialler();
        let address = endpoint.local_addr().unwrap().to_string();
        let node = tokio::spawn(accept_one(endpoint));
        let connection = dialler.dial(&address).await.unwrap();
        connection.set_silent(true);
        assert_eq!(connection.responsive().now_or_never(), None);
        connection.close("the test is done");
        connection.set_silent(true);
        assert_eq!(connection.responsive().now_or_never(), Some(()));
        node.await.unwrap();
    }
}
