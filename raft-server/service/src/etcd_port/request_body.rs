//! The body of a request, in either version of HTTP.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use h2::{Reason, RecvStream};
use hyper::body::{Body, Frame, Incoming};
use raft_server_store::etcd_types::{Code, Error};

use super::windows::{Pace, Windows};

pub(super) enum RequestBody {
    Http1(Incoming),
    Http2(Http2Body),
}

/// Its trailers are not read.
pub(super) struct Http2Body {
    stream: RecvStream,
    windows: Arc<Windows>,
    pace: Pace,
    /// What has arrived during a wait. It still takes the window of the stream.
    held: Bytes,
}

impl RequestBody {
    pub(super) const fn http2(stream: RecvStream, windows: Arc<Windows>) -> Self {
        Self::Http2(Http2Body { stream, windows, pace: Pace::Usual, held: Bytes::new() })
    }

    /// The bytes that have not been read, if the client has announced them.
    pub(super) fn bytes_left(&self) -> Option<usize> {
        let Self::Http1(body) = self else { return None };
        body.size_hint().exact()?.try_into().ok()
    }

    /// Lets the client send much at once, or no longer.
    pub(super) fn set_wide(&mut self, is_wide: bool) {
        if let Self::Http2(body) = self {
            body.set_pace(if is_wide { Pace::Wide } else { Pace::Usual });
        }
    }

    /// Stops the client until an event, but none of its other requests.
    pub(super) async fn hold_until<T>(
        &mut self,
        event: impl Future<Output = T>,
    ) -> Result<T, Error> {
        // TCP stops a client of HTTP/1.1.
        let Self::Http2(body) = self else { return Ok(event.await) };
        let (mut event, mut held) = (pin!(event), BytesMut::from(std::mem::take(&mut body.held)));
        let ended = poll_fn(|cx| {
            if let Poll::Ready(output) = event.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            // h2 closes a connection on which many short frames wait.
            while let Poll::Ready(Some(data)) = body.poll_data(cx)? {
                held.extend_from_slice(&data);
            }
            body.set_pace(Pace::Waiting { held_bytes: held.len() });
            Poll::Pending
        })
        .await;
        body.held = held.freeze();
        body.set_pace(Pace::Usual);
        ended
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let body = match self.get_mut() {
            Self::Http1(body) => return Pin::new(body).poll_frame(cx).map_err(|it| cut_off(&it)),
            Self::Http2(body) => body,
        };
        let held = Some(std::mem::take(&mut body.held)).filter(|held| !held.is_empty());
        let data = if held.is_some() { held } else { ready!(body.poll_data(cx)?) };
        Poll::Ready(data.map(|data| {
            // It fails only for more bytes than were received.
            let _ = body.stream.flow_control().release_capacity(data.len());
            Ok(Frame::data(data))
        }))
    }
}

impl Http2Body {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        Poll::Ready(match ready!(self.stream.poll_data(cx)) {
            Some(Ok(data)) => Some(Ok(data)),
            Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => {
                Some(Err(cut_off(&"error reading a body from connection")))
            }
            Some(Err(_)) | None => None,
        })
    }

    fn set_pace(&mut self, pace: Pace) {
        self.windows.change(&mut self.pace, pace);
    }
}

impl Drop for Http2Body {
    fn drop(&mut self) {
        self.set_pace(Pace::Usual);
    }
}

fn cut_off(cause: &dyn std::fmt::Display) -> Error {
    Error::new(Code::Cancelled, cause.to_string())
}
