//! A connection to one member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use http::header::{CONTENT_TYPE, TE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Request, Uri};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::error::Error;
use crate::methods::Method;
use crate::requests::encode;
use crate::responses::Responses;

/// The calls at a time until the server has stated its limit (RFC 9113 §6.5.2).
const FIRST_STREAMS_MAX: usize = 100;

/// A connection to one member. Clones share it. It closes with the last clone and the last call.
#[derive(Clone, Debug)]
pub struct Connection {
    sender: SendRequest<Bytes>,
    url: Uri,
    headers: Arc<HeaderMap>,
    silence_max: Option<Duration>,
}

/// The settings of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The bytes of one call that may be received and not yet read.
    pub stream_window_bytes: u32,
    /// The same for all calls together.
    pub connection_window_bytes: u32,
    /// A call fails if it receives nothing for this time while its caller waits.
    pub silence_max: Option<Duration>,
}

impl Options {
    /// Windows of 2 MiB and 16 MiB, and no timeout.
    pub const DEFAULT: Self =
        Self { stream_window_bytes: 2 << 20, connection_window_bytes: 16 << 20, silence_max: None };
}

impl Connection {
    /// Connects to `http://HOST:PORT` without TLS. Needs a Tokio runtime, on which it spawns a task.
    pub async fn open(url: &str, options: Options) -> Result<Self, Error> {
        let address = url.strip_prefix("http://").ok_or_else(|| Error::broken("no http:// URL"))?;
        let socket = TcpStream::connect(address).await.map_err(Error::broken)?;
        socket.set_nodelay(true).map_err(Error::broken)?;
        Self::over(socket, url, options).await
    }

    /// Uses a stream, such as a TLS stream, that leads to the member with this URL.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        url: &str,
        options: Options,
    ) -> Result<Self, Error> {
        let url = url.parse().map_err(Error::broken)?;
        let handshake = Builder::new()
            .enable_push(false)
            .initial_max_send_streams(FIRST_STREAMS_MAX)
            .initial_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(Error::broken)?;
        // If it fails, the calls report that.
        tokio::spawn(connection);
        let headers = [(CONTENT_TYPE, "application/grpc"), (TE, "trailers")];
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let headers = Arc::new(HeaderMap::from_iter(headers));
        Ok(Self { sender, url, headers, silence_max: options.silence_max })
    }

    /// Adds a header, such as `token`, to the calls of this clone. Panics if the name is not valid in lower case.
    pub fn with_metadata(mut self, name: &'static str, value: &str) -> Result<Self, Error> {
        Arc::make_mut(&mut self.headers).insert(name, value.parse().map_err(Error::broken)?);
        Ok(self)
    }

    /// Lets the calls of this clone wait without [`Options::silence_max`], for a caller that limits their time itself.
    #[must_use]
    pub fn without_silence_max(self) -> Self {
        Self { silence_max: None, ..self }
    }

    /// A call with one request and one response.
    pub async fn call<Q: Message, A: Message + Default>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<A, Error> {
        let mut responses = self.stream(method, std::slice::from_ref(request)).await?;
        let response = responses.expect().await?;
        // The status follows. Besides, a stream that is dropped before its end is reset, and servers limit resets.
        match responses.next().await? {
            None => Ok(response),
            Some(_) => Err(Error::broken("the call has several responses")),
        }
    }

    /// Sends all requests of a call, and waits for the head of its responses.
    pub async fn stream<Q: Message, A>(
        &self,
        method: &Method<Q, A>,
        requests: &[Q],
    ) -> Result<Responses<A>, Error> {
        self.send(method.path, [(encode(requests), true)]).await
    }

    /// Sends each part of a body in its own frames, and leaves the call open for requests. [`encode`] makes a part.
    pub async fn open_stream<Q, A>(
        &self,
        method: &Method<Q, A>,
        parts: impl IntoIterator<Item = Bytes>,
    ) -> Result<Responses<A>, Error> {
        self.send(method.path, parts.into_iter().map(|part| (part, false))).await
    }

    /// The HTTP/2 connection, for requests other than gRPC.
    pub fn http2(&self) -> SendRequest<Bytes> {
        self.sender.clone()
    }

    /// Each part comes with whether it is the last.
    async fn send<A>(
        &self,
        path: &'static str,
        parts: impl IntoIterator<Item = (Bytes, bool)>,
    ) -> Result<Responses<A>, Error> {
        let (mut head, mut url) = (Request::new(()), self.url.clone().into_parts());
        url.path_and_query = Some(PathAndQuery::from_static(path));
        *head.uri_mut() = Uri::from_parts(url).map_err(Error::broken)?;
        *head.method_mut() = http::Method::POST;
        *head.headers_mut() = HeaderMap::clone(&self.headers);
        let mut sender = self.sender.clone().ready().await.map_err(Error::broken)?;
        let (response, mut requests) = sender.send_request(head, false).map_err(Error::broken)?;
        // This fails if the server has ended the call already. The response says why.
        let _ = parts.into_iter().try_for_each(|(part, is_last)| requests.send_data(part, is_last));
        Responses::begin(response, requests, self.silence_max).await
    }
}
