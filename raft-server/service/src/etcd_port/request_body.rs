//! The body of a request, in either version of HTTP.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use hyper::body::{Body, Frame, Incoming};
use raft_server_store::etcd_types::{Code, Error};

pub(super) enum RequestBody {
    Http1(Incoming),
    /// Its trailers are not read.
    Http2(RecvStream),
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let stream = match self.get_mut() {
            Self::Http1(body) => return Pin::new(body).poll_frame(cx).map_err(|it| cut_off(&it)),
            Self::Http2(stream) => stream,
        };
        Poll::Ready(match ready!(stream.poll_data(cx)) {
            Some(Ok(data)) => {
                // It fails only for more bytes than were received.
                let _ = stream.flow_control().release_capacity(data.len());
                Some(Ok(Frame::data(data)))
            }
            Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => {
                Some(Err(cut_off(&"error reading a body from connection")))
            }
            Some(Err(_)) | None => None,
        })
    }
}

fn cut_off(cause: &dyn std::fmt::Display) -> Error {
    Error::new(Code::Cancelled, cause.to_string())
}
