//! Serves the streams of an HTTP/2 connection with h2.
//!
//! hyper would copy the future of each call several times, and read the clock and its timer for each frame.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use h2::server::{Builder, SendResponse};
use h2::{Ping, PingPong, Reason, SendStream};
use hyper::Request;
use hyper::body::{Body as _, Frame};
use hyper::header::CONTENT_LENGTH;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{sleep_until, timeout};

use super::cork::Corked;
use super::output::{Body, Response};
use super::request_body::RequestBody;
use super::unsent::Unsent;
use super::windows::{CONNECTION_WINDOW_BYTES, Sizes, USUAL_BYTES, Windows};
use crate::service::when_woken;

/// The headers of a request, in both versions of HTTP.
pub(super) const HEAD_BYTES_MAX: u32 = 16 << 10;
/// An idle connection is probed, so that the watches and locks of a client that is gone end.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(30);
pub(super) const PING_TIME_MAX: Duration = Duration::from_secs(30);
/// Streams that a client has reset before they were accepted. With more, the connection is closed.
const RESETS_MAX: usize = 4096;
/// The same for streams that were reset because their client broke the protocol.
const FAULTY_STREAMS_MAX: usize = 1024;
const FRAME_BYTES_MAX: u32 = 16 << 10;
/// While so many bytes of a stream wait for the socket, its next chunk is not made.
const UNSENT_BYTES_MAX: usize = 4 << 10;

/// Passes each request to `accept` until the connection ends. Once `closing` is ready, the client is told
/// to begin no further ones.
pub(super) async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &Corked<S>,
    streams_max: u32,
    closing: impl Future<Output = ()>,
    mut accept: impl FnMut(Request<RequestBody>, SendResponse<Bytes>),
) {
    let handshake = builder().max_concurrent_streams(streams_max).handshake(stream.clone());
    let Ok(mut connection) = handshake.await else { return };
    let Some(pings) = connection.ping_pong() else { return };
    let (mut closing, mut silent) =
        (pin!(when_woken(closing).fuse()), pin!(when_woken(until_silent(stream, pings))));
    let (windows, mut sizes) = (Arc::<Windows>::default(), Sizes::FIRST);
    poll_fn(|cx| {
        if closing.as_mut().poll(cx).is_ready() {
            connection.graceful_shutdown();
        }
        if silent.as_mut().poll(cx).is_ready() {
            connection.abrupt_shutdown(Reason::NO_ERROR);
            let _ = connection.poll_closed(cx);
            return Poll::Ready(());
        }
        while let Poll::Ready(accepted) = connection.poll_accept(cx) {
            // Otherwise the client has left, or has broken the protocol.
            let Some(Ok((request, reply))) = accepted else { return Poll::Ready(()) };
            accept(request.map(|body| RequestBody::http2(body, Arc::clone(&windows))), reply);
        }
        windows.adjust(&mut connection, &mut sizes, cx);
        Poll::Pending
    })
    .await;
}

pub(super) fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_pending_accept_reset_streams(RESETS_MAX)
        .max_local_error_reset_streams(Some(FAULTY_STREAMS_MAX))
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_window_size(USUAL_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buffer_size(UNSENT_BYTES_MAX);
    builder
}

/// Returns when the client has sent nothing for a while, and then has not answered a ping.
async fn until_silent<S>(stream: &Corked<S>, mut pings: PingPong) {
    loop {
        let last_read = stream.last_read();
        sleep_until(last_read + PING_INTERVAL).await;
        if stream.last_read() == last_read
            && !matches!(timeout(PING_TIME_MAX, pings.ping(Ping::opaque())).await, Ok(Ok(_)))
        {
            return;
        }
    }
}

/// Sends a response. It ends early, with `None`, if the client resets the stream.
pub(super) async fn answer(
    mut reply: SendResponse<Bytes>,
    mut response: Pin<&mut impl Future<Output = Response>>,
    unsent: &Unsent,
) -> Option<()> {
    let (mut head, body) = poll_fn(|cx| match response.as_mut().poll(cx) {
        Poll::Ready(response) => Poll::Ready(Some(response.into_parts())),
        Poll::Pending => reply.poll_reset(cx).map(|_| None),
    })
    .await?;
    let has_ended = body.is_end_stream();
    if let Some(length) = body.size_hint().exact().filter(|_| !has_ended) {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    let stream = reply.send_response(hyper::Response::from_parts(head, ()), has_ended).ok()?;
    if has_ended { Some(()) } else { send_body(stream, body, unsent).await }
}

async fn send_body(mut stream: SendStream<Bytes>, mut body: Body, unsent: &Unsent) -> Option<()> {
    let is_stream = body.is_stream();
    loop {
        let frame = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Ready(frame) => Poll::Ready(Some(frame)),
            Poll::Pending => stream.poll_reset(cx).map(|_| None),
        });
        let chunk = match frame.await?.map(|Ok(frame)| Frame::into_data(frame)) {
            Some(Ok(chunk)) => chunk,
            Some(Err(last)) => return stream.send_trailers(last.into_trailers().ok()?).ok(),
            None => return stream.send_data(Bytes::new(), true).ok(),
        };
        let (has_ended, address) = (body.is_end_stream(), chunk.as_ptr().addr());
        stream.send_data(chunk, has_ended).ok()?;
        if has_ended {
            return Some(());
        }
        if is_stream {
            stream.reserve_capacity(1);
            while stream.capacity() == 0 {
                let mut found = pin!(unsent.until_found(address));
                let sent = poll_fn(|cx| {
                    if found.as_mut().poll(cx).is_ready() {
                        // Clients of etcd continue their watches after this code.
                        stream.send_reset(Reason::INTERNAL_ERROR);
                        return Poll::Ready(None);
                    }
                    stream.poll_capacity(cx)
                });
                sent.await?.ok()?;
            }
            // What an idle stream reserves is missing in the window of the connection.
            stream.reserve_capacity(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::{StreamExt, stream};
    use h2::client::{ResponseFuture, SendRequest};
    use hyper::Version;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::Notify;
    use tokio::task::JoinHandle;
    use tokio::time::{Instant, sleep};

    use super::super::encoding::Encoding;
    use super::super::estimate_ping::{self, ANSWER, HeldPing, PING};
    use super::super::executor::Executor;
    use super::super::output;
    use super::super::preface::{Begun, PREFACE};
    use super::*;

    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";

    /// Serves one connection, with this response to every request.
    fn server<F: Future<Output = Response> + Send + 'static>(
        closing: impl Future<Output = ()> + Send + 'static,
        respond: impl Fn() -> F + Send + Sync + 'static,
    ) -> (DuplexStream, JoinHandle<()>) {
        server_with(Arc::default(), closing, respond)
    }

    fn server_with<F: Future<Output = Response> + Send + 'static>(
        unsent: Arc<Unsent>,
        closing: impl Future<Output = ()> + Send + 'static,
        respond: impl Fn() -> F + Send + Sync + 'static,
    ) -> (DuplexStream, JoinHandle<()>) {
        let ((client, stream), ping) = (duplex(1 << 20), HeldPing::default());
        let served = async move {
            let stream = Begun::read(stream, ping.clone()).await.unwrap();
            let (stream, executor) =
                (Corked::new(stream, Version::HTTP_2, ping), Executor::default());
            let connection = serve(&stream, 100, closing, |_, reply| {
                let (response, unsent) = (respond(), Arc::clone(&unsent));
                executor.execute(Box::pin(async move {
                    answer(reply, pin!(response), &unsent).await;
                }));
            });
            executor.run(connection, |cx| stream.poll_send(cx)).await;
        };
        (client, tokio::spawn(served))
    }

    async fn client(stream: DuplexStream) -> SendRequest<Bytes> {
        let (sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        sender
    }

    fn call(client: &mut SendRequest<Bytes>) -> ResponseFuture {
        client.send_request(Request::post("http://a/").body(()).unwrap(), true).unwrap().0
    }

    fn of_length(bytes: usize) -> Response {
        output::success(Encoding::Grpc, Some(vec![0; bytes].into()), None)
    }

    /// The time is virtual: it passes once no task has anything left to do.
    async fn until_quiet() {
        sleep(Duration::from_millis(1)).await;
    }

    /// What the server writes after these bytes.
    async fn exchange(stream: &mut DuplexStream, sent: &[u8]) -> Vec<u8> {
        stream.write_all(sent).await.unwrap();
        until_quiet().await;
        let mut received = Vec::with_capacity(1 << 20);
        stream.read_buf(&mut received).now_or_never();
        received
    }

    #[tokio::test(start_paused = true)]
    async fn ping_of_an_estimate_is_answered_after_enough_bytes_or_time_and_others_at_once() {
        let bytes = estimate_ping::WRITTEN_BYTES_MAX / 3;
        let (mut stream, _server) = server(pending(), move || async move { of_length(bytes) });
        exchange(&mut stream, &[PREFACE, SETTINGS].concat()).await;
        let answers =
            |bytes: Vec<u8>| bytes.windows(ANSWER.len()).filter(|it| *it == ANSWER).count();
        let request = |id: u8| [0, 0, 3, 1, 5, 0, 0, 0, id, 0x83, 0x86, 0x84];
        assert_eq!(exchange(&mut stream, PING).await, b"");
        for (id, expected) in [(1, 0), (3, 0), (5, 1)] {
            assert_eq!(answers(exchange(&mut stream, &request(id)).await), expected, "{id}");
        }
        assert_eq!(exchange(&mut stream, PING).await, b"");
        let other = |frame: &[u8]| [&frame[..9], b"12345678"].concat();
        assert_eq!(exchange(&mut stream, &other(PING)).await, other(ANSWER));
        sleep(estimate_ping::TIME_MAX).await;
        assert_eq!(answers(exchange(&mut stream, &request(7)).await), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_answers_no_ping_loses_its_idle_connection() {
        let [(mut mute, of_mute), (idle, of_idle)] = [(); 2].map(|()| server(pending(), pending));
        let _idle = client(idle).await;
        exchange(&mut mute, &[PREFACE, SETTINGS].concat()).await;
        sleep(PING_INTERVAL / 2).await;
        let last_sent = Instant::now();
        exchange(&mut mute, SETTINGS).await;
        timeout(10 * PING_INTERVAL, of_mute).await.expect("it ends").unwrap();
        assert_eq!(last_sent.elapsed(), PING_INTERVAL + PING_TIME_MAX);
        assert!(timeout(10 * PING_INTERVAL, of_idle).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn call_ends_when_its_client_resets_the_stream() {
        for has_headers in [false, true] {
            let calls = Arc::new(());
            let counted = Arc::downgrade(&calls);
            let (stream, _server) = server(pending(), move || {
                let call = counted.upgrade();
                let chunks = stream::pending().inspect(move |_| drop(call.clone()));
                let response = output::success(Encoding::Grpc, None, Some(chunks.boxed()));
                async move { if has_headers { response } else { pending().await } }
            });
            let mut client = client(stream).await;
            let response = call(&mut client);
            until_quiet().await;
            assert_eq!(Arc::strong_count(&calls), 2);
            drop(response);
            until_quiet().await;
            assert_eq!(Arc::strong_count(&calls), 1, "{has_headers}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stream_is_read_no_faster_than_its_client_receives() {
        let made = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&made);
        let (stream, _server) = server(pending(), move || {
            let counted = Arc::clone(&counted);
            let chunks = stream::iter(0..100).map(move |_| {
                counted.fetch_add(1, Ordering::Relaxed);
                Ok(vec![0; 40_000].into())
            });
            async move { output::success(Encoding::Grpc, None, Some(chunks.boxed())) }
        });
        let mut client = client(stream).await;
        let mut body = call(&mut client).await.unwrap().into_body();
        until_quiet().await;
        assert_eq!(made.load(Ordering::Relaxed), 2, "they fill the window");
        let mut received = 0;
        while let Some(data) = body.data().await {
            let length = data.unwrap().len();
            body.flow_control().release_capacity(length).unwrap();
            received += length;
        }
        assert_eq!(received, 100 * 40_000);
        assert_eq!(body.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    }

    #[tokio::test(start_paused = true)]
    async fn stream_whose_chunk_is_in_the_way_ends_without_its_connection() {
        /// A chunk that is unsent until it is dropped.
        struct Owner {
            bytes: Vec<u8>,
            _unsent: super::super::unsent::UnsentChunk,
        }
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        let unsent = Arc::<Unsent>::default();
        let of_calls = Arc::clone(&unsent);
        let (stream, _server) = server_with(Arc::clone(&unsent), pending(), move || {
            let bytes = vec![0; 100_000];
            let _unsent = of_calls.add(&bytes, vec![raft_server_port::budgets::Budget::new(0)]);
            let first = Some(Bytes::from_owner(Owner { bytes, _unsent }));
            async move { output::success(Encoding::Grpc, first, Some(stream::pending().boxed())) }
        });
        let mut client = client(stream).await;
        let mut body = call(&mut client).await.unwrap().into_body();
        assert!(timeout(10 * PING_INTERVAL, unsent.until_in_the_way()).await.is_err());
        while body.data().await.unwrap().is_ok() {}
        call(&mut client).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn connection_that_closes_answers_its_calls_first() {
        let (closes, responds) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (closing, responding) = (Arc::clone(&closes), Arc::clone(&responds));
        let (stream, server) = server(async move { closing.notified().await }, move || {
            let responding = Arc::clone(&responding);
            async move {
                responding
                    .notified()
                    .map(|()| output::page(Default::default(), "a/b", "text"))
                    .await
            }
        });
        let mut client = client(stream).await;
        let response = call(&mut client);
        until_quiet().await;
        closes.notify_one();
        until_quiet().await;
        assert!(client.clone().ready().await.is_err_and(|error| error.is_go_away()));
        responds.notify_one();
        assert_eq!(response.await.unwrap().headers()[CONTENT_LENGTH], "4");
        timeout(Duration::from_secs(1), server).await.expect("it ends").unwrap();
    }
}
