//! gRPC directly on HTTP/2, without TLS.
//!
//! The client shares the machine with the servers. With tonic's channel it would need more time for a read than the
//! etcd port does, and its one thread would be the limit that is measured.

use anyhow::{Context, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{Builder, SendRequest};
use h2::{RecvStream, SendStream};
use http::header::{CONTENT_TYPE, TE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use prost::Message;
use tokio::net::TcpStream;

/// A message begins with whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
/// Received bytes that were not read yet.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

static STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// A connection. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    requests: SendRequest<Bytes>,
    url: Uri,
}

/// The responses of a call. Dropping this cancels it.
#[derive(Debug)]
pub(crate) struct Responses {
    body: RecvStream,
    /// Received, and not decoded yet.
    received: Bytes,
    _requests: SendStream<Bytes>,
}

impl Channel {
    pub(crate) async fn open(url: &str) -> anyhow::Result<Self> {
        let url: Uri = url.parse()?;
        let socket =
            TcpStream::connect(url.authority().context("it has no host")?.as_str()).await?;
        socket.set_nodelay(true)?;
        let (requests, connection) = Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(socket)
            .await?;
        // Its failure is that of the calls.
        tokio::spawn(connection);
        Ok(Self { requests, url })
    }

    /// A call with one request and one response.
    pub(crate) async fn unary<A: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> anyhow::Result<A> {
        let mut body = BytesMut::new();
        append(request, &mut body)?;
        let mut responses = self.call(path, body, true).await?;
        let response = responses.next().await?.context("the call has no response")?;
        ensure!(responses.next::<A>().await?.is_none(), "the call has several responses");
        Ok(response)
    }

    /// A call that stays open after its requests.
    pub(crate) async fn stream(
        &self,
        path: &'static str,
        mut requests: impl Iterator<Item = impl Message>,
    ) -> anyhow::Result<Responses> {
        let mut body = BytesMut::new();
        requests.try_for_each(|request| append(&request, &mut body))?;
        self.call(path, body, false).await
    }

    async fn call(
        &self,
        path: &'static str,
        body: BytesMut,
        is_all: bool,
    ) -> anyhow::Result<Responses> {
        let (mut head, mut url) = (Request::new(()), self.url.clone().into_parts());
        url.path_and_query = Some(PathAndQuery::from_static(path));
        (*head.method_mut(), *head.uri_mut()) = (Method::POST, Uri::from_parts(url)?);
        let headers = head.headers_mut();
        headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
        headers.insert(TE, const { HeaderValue::from_static("trailers") });
        let (response, mut requests) =
            self.requests.clone().ready().await?.send_request(head, false)?;
        requests.send_data(body.freeze(), is_all)?;
        let (head, body) = response.await?.into_parts();
        ensure!(head.status.is_success(), "HTTP status {}", head.status);
        if head.headers.contains_key(&STATUS) {
            check_status(&head.headers)?;
        }
        Ok(Responses { body, received: Bytes::new(), _requests: requests })
    }
}

impl Responses {
    /// The next response; `None` if the call has ended without a failure.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> anyhow::Result<Option<A>> {
        loop {
            if let Some(&[_, a, b, c, d]) = self.received.first_chunk() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if self.received.len() >= PREFIX_BYTES + length {
                    self.received.advance(PREFIX_BYTES);
                    return Ok(Some(A::decode(self.received.split_to(length))?));
                }
            }
            let Some(chunk) = self.body.data().await.transpose()? else {
                check_status(&self.body.trailers().await?.unwrap_or_default())?;
                ensure!(self.received.is_empty(), "the call ends within a response");
                return Ok(None);
            };
            self.body.flow_control().release_capacity(chunk.len())?;
            self.received = if self.received.is_empty() {
                chunk
            } else {
                let mut joined = BytesMut::from(std::mem::take(&mut self.received));
                joined.put(chunk);
                joined.freeze()
            };
        }
    }
}

fn append(message: &impl Message, body: &mut BytesMut) -> anyhow::Result<()> {
    let length = message.encoded_len();
    body.reserve(PREFIX_BYTES + length);
    body.put_u8(0);
    body.put_u32(length.try_into()?);
    Ok(message.encode(body)?)
}

fn check_status(headers: &HeaderMap) -> anyhow::Result<()> {
    match headers.get(&STATUS) {
        Some(status) if status == "0" => Ok(()),
        status => bail!("gRPC status {status:?}: {:?}", headers.get("grpc-message")),
    }
}
