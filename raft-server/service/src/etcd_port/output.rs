//! Makes the responses of HTTP.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use raft_server_port::budgets::{Charge, Class, Share};
use raft_server_store::etcd_types::{Code, Error};
use tonic::Status;

use super::encoding::{Encoding, http_status, json_error, json_stream_error};
use super::peer::Peer;
use super::unsent::UnsentChunk;
use crate::service::{CountedCall, UNCHARGED_BYTES};

pub(super) type Response = hyper::Response<Body>;
pub(super) type Chunks = BoxStream<'static, Result<Bytes, Error>>;

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

/// The body of a response: one chunk, further ones, and for gRPC the status.
#[derive(Default)]
pub(super) struct Body {
    first: Option<Bytes>,
    rest: Option<Chunks>,
    lacks_status: bool,
    /// It ends with the further chunks.
    call: Option<CountedCall>,
}

impl Body {
    /// Whether it may have more than one chunk.
    pub(super) const fn is_stream(&self) -> bool {
        self.rest.is_some()
    }
}

/// The response of a call that has not failed yet.
pub(super) fn success(encoding: Encoding, first: Option<Bytes>, rest: Option<Chunks>) -> Response {
    let is_grpc = encoding == Encoding::Grpc;
    let mut response = Response::new(Body { first, rest, lacks_status: is_grpc, call: None });
    let content_type = if is_grpc {
        const { HeaderValue::from_static("application/grpc") }
    } else {
        HeaderValue::from_static(JSON)
    };
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// The response of a call, which is counted when it ends.
pub(super) fn counted(
    encoding: Encoding,
    served: Result<Response, Error>,
    call: CountedCall,
) -> Response {
    let mut response = match served {
        Ok(response) => response,
        Err(error) => {
            call.end(error.code());
            return failure(encoding, &error);
        }
    };
    let body = response.body_mut();
    if body.rest.is_some() {
        body.call = Some(call);
    } else {
        call.add_sent(body.first.as_ref().map_or(0, Bytes::len));
        call.end(Code::Ok);
    }
    response
}

pub(super) fn failure(encoding: Encoding, error: &Error) -> Response {
    match encoding {
        Encoding::Grpc => Status::new(error.code(), error.text()).into_http(),
        Encoding::Json => page(http_status(error), JSON, json_error(error)),
    }
}

pub(super) fn page(
    status: StatusCode,
    content_type: &'static str,
    text: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(Body { first: Some(text.into()), ..Body::default() });
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// A page whose text follows its head later.
pub(super) fn late_page(content_type: &'static str, text: Chunks) -> Response {
    let mut response = page(StatusCode::OK, content_type, "");
    *response.body_mut() = Body { rest: Some(text), ..Body::default() };
    response
}

/// A chunk that counts for the budgets of its client until it is written to the connection. If it has `shares`, it
/// counts for their budgets instead.
pub(super) fn charged(peer: &Peer, class: Class, bytes: Vec<u8>, shares: Vec<Share>) -> Bytes {
    if bytes.len() <= UNCHARGED_BYTES {
        return bytes.into();
    }
    let charge = shares.is_empty().then(|| peer.budget.overdraw(class, bytes.len()));
    let budgets = shares.iter().map(Share::budget).chain(charge.iter().map(Charge::shared_budget));
    let _unsent = peer.unsent.add(&bytes, budgets.collect());
    Bytes::from_owner(Charged { _unsent, bytes, _charge: charge, _shares: shares })
}

struct Charged {
    _unsent: UnsentChunk,
    bytes: Vec<u8>,
    _charge: Option<Charge>,
    _shares: Vec<Share>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match (self.first.take(), &mut self.rest) {
            (Some(first), _) => Some(Ok(first)),
            (None, Some(rest)) => ready!(rest.poll_next_unpin(cx)),
            (None, None) => None,
        };
        let error = match next {
            Some(Ok(chunk)) => {
                self.call.iter().for_each(|call| call.add_sent(chunk.len()));
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            Some(Err(error)) => Some(error),
            None => None,
        };
        self.rest = None;
        if let Some(call) = self.call.take() {
            call.end(error.as_ref().map_or(Code::Ok, Error::code));
        }
        let last = if std::mem::take(&mut self.lacks_status) {
            Some(Frame::trailers(trailers(error.as_ref())))
        } else {
            error.map(|error| Frame::data(json_stream_error(&error).into()))
        };
        Poll::Ready(last.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_none() && !self.lacks_status
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_some() || self.lacks_status {
            return SizeHint::default();
        }
        SizeHint::with_exact(self.first.as_ref().map_or(0, |first| first.len() as u64))
    }
}

fn trailers(error: Option<&Error>) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    match error {
        // The text is percent-encoded, so every one fits into a header.
        Some(error) => drop(Status::new(error.code(), error.text()).add_header(&mut trailers)),
        None => drop(trailers.insert(Status::GRPC_STATUS, const { HeaderValue::from_static("0") })),
    }
    trailers
}
