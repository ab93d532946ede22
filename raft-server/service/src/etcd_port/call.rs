//! One call of a method, in either encoding.

use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use raft_server_port::budgets::{Class, Share};
use raft_server_store::etcd_types::Error;

use super::encoding::{Encoding, Message, PREFIX_BYTES, StreamItem};
use super::input::Input;
use super::output::{self, Response};
use super::peer::Peer;
use super::read_ahead::ReadAhead;
use crate::service::{Caller, MethodCounters, Parts, UNCHARGED_BYTES, WhenWoken};

/// Responses of a stream that are ready together are written together, up to this length.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// A stream that requires a leader ends after so many election timeouts without one.
const TIMEOUTS_WITHOUT_LEADER: u32 = 3;

/// A call whose method is known.
pub(super) struct Call {
    pub(super) peer: Arc<Peer>,
    /// If it differs from that of the peer.
    pub(super) caller: Option<Box<Caller>>,
    pub(super) encoding: Encoding,
    pub(super) requires_leader: bool,
    pub(super) counters: Arc<MethodCounters>,
    /// For the budget of calls.
    pub(super) _share: Share,
}

impl Call {
    pub(super) fn services(&self) -> &Arc<Parts> {
        &self.peer.port.services
    }

    pub(super) fn caller(&self) -> &Caller {
        self.caller.as_deref().unwrap_or(&self.peer.caller)
    }

    /// Reads the only request.
    pub(super) async fn request<M: Message>(&self, input: &mut Input) -> Result<M, Error> {
        self.encoding.decode(self.encoded_request(input).await?)
    }

    pub(super) async fn encoded_request(&self, input: &mut Input) -> Result<Bytes, Error> {
        input.only().await.inspect(|bytes| self.counters.add_received(bytes.len()))
    }

    pub(super) fn requests<M: Message>(
        &self,
        input: Input,
    ) -> BoxStream<'static, Result<M, Error>> {
        let (encoding, (input, reading)) = (self.encoding, input.read_ahead());
        self.peer.executor.execute_first(reading);
        let next = move |(mut input, counters): (Input<ReadAhead>, Arc<MethodCounters>)| async move {
            let Some(bytes) = input.next().await? else { return Ok(None) };
            counters.add_received(bytes.len());
            Ok(Some((encoding.decode(bytes)?, (input, counters))))
        };
        stream::try_unfold((input, Arc::clone(&self.counters)), next).boxed()
    }

    pub(super) fn respond<M: Message>(&self, response: &M) -> Result<Response, Error> {
        self.respond_in(Class::Call, response)
    }

    /// The same for a response that has had its room in another class.
    pub(super) fn respond_in<M: Message>(
        &self,
        class: Class,
        response: &M,
    ) -> Result<Response, Error> {
        let mut bytes = Vec::new();
        self.encoding.encode(response, &mut bytes)?;
        // The services know only the length in the binary form.
        let is_json = self.encoding == Encoding::Json;
        let length = if is_json { response.encoded_len() } else { bytes.len() - PREFIX_BYTES };
        Ok(output::success(self.encoding, Some(self.charged(class.of_length(length), bytes)), None))
    }

    /// Responds with a stream, which ends with its first error. It is read only as fast as the client receives.
    pub(super) fn respond_all<M: StreamItem>(
        self,
        responses: impl Stream<Item = Result<M, Error>> + Send + 'static,
    ) -> Response {
        let chunk_bytes_max = match self.encoding {
            Encoding::Grpc => CHUNK_BYTES_MAX,
            // Clients decode each chunk of HTTP as one message.
            Encoding::Json => 1,
        };
        self.respond_in_chunks(responses, chunk_bytes_max)
    }

    /// The same for a stream that waits for room. It begins no response before the client has received the last one:
    /// it would not be polled meanwhile, and would keep its place in the queue.
    pub(super) fn respond_singly<M: StreamItem>(
        self,
        responses: impl Stream<Item = Result<M, Error>> + Send + 'static,
    ) -> Response {
        self.respond_in_chunks(responses, 1)
    }

    fn respond_in_chunks<M: StreamItem>(
        self,
        responses: impl Stream<Item = Result<M, Error>> + Send + 'static,
        chunk_bytes_max: usize,
    ) -> Response {
        let (encoding, mut responses) = (self.encoding, Box::pin(responses.fuse()));
        let (mut interruption, mut failure) = (Box::pin(self.interruption()), None);
        let mut when_woken = WhenWoken::new();
        let chunks = stream::poll_fn(move |cx| {
            let (mut chunk, mut has_ended) = (Vec::new(), false);
            let (mut shares, mut messages) = (Vec::new(), 0);
            if failure.is_none()
                && let Poll::Ready(error) = when_woken.poll(cx, |cx| interruption.poll_unpin(cx))
            {
                failure = Some(error);
            }
            let is_full = |bytes| {
                bytes >= chunk_bytes_max
                    || bytes >= UNCHARGED_BYTES / 2 && self.peer.budget.has_many_streams()
            };
            while failure.is_none() && !has_ended && !is_full(chunk.len()) {
                let Poll::Ready(next) = responses.poll_next_unpin(cx) else { break };
                has_ended = next.is_none();
                failure = next.and_then(|next| {
                    let encoded = next.and_then(|it| it.encode_in(encoding, &mut chunk));
                    messages += u64::from(encoded.is_ok());
                    encoded.map(|kept| shares.extend(kept)).err()
                });
            }
            if !chunk.is_empty() {
                self.counters.add_streamed(messages);
                return Poll::Ready(Some(Ok(output::charged(
                    &self.peer,
                    Class::Stream,
                    chunk,
                    shares,
                ))));
            }
            if failure.is_some() || has_ended {
                Poll::Ready(failure.clone().map(Err))
            } else {
                Poll::Pending
            }
        });
        output::success(encoding, None, Some(chunks.boxed()))
    }

    /// A chunk of the response.
    pub(super) fn charged(&self, class: Class, bytes: Vec<u8>) -> Bytes {
        output::charged(&self.peer, class, bytes, Vec::new())
    }

    /// Waits until a call that may last long must end: its client turns to another member then.
    pub(super) fn interruption(&self) -> impl Future<Output = Error> + Send + use<> {
        let (services, requires_leader) = (Arc::clone(self.services()), self.requires_leader);
        let mut stopping = self.peer.port.stopping.subscribe();
        async move {
            let time_max = TIMEOUTS_WITHOUT_LEADER * services.replica.election_timeout();
            tokio::select! {
                biased;
                () = stopping.wait_for(|stops| *stops).map(drop) => Error::STOPPED,
                _ = services.node.stopped() => Error::STOPPED,
                () = services.readiness.until_excluded() => Error::STOPPED,
                error = services.shared.corruption.until_state_differs() => error,
                () = services.readiness.without_leader(time_max), if requires_leader => Error::NO_LEADER,
            }
        }
    }

    /// Waits for a response that may take long.
    pub(super) async fn unless_interrupted<T>(
        &self,
        response: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            response = response => response,
            error = self.interruption() => Err(error),
        }
    }
}
