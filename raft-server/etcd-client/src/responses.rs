//! The responses of one call.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName};
use prost::Message;
use tonic::Status;

use crate::error::Error;
use crate::requests::PREFIX_BYTES;

const MESSAGE_BYTES_MAX: usize = 256 << 20;
static STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The responses of a call. Dropping this cancels the call.
#[derive(Debug)]
pub struct Responses<A> {
    body: RecvStream,
    /// Not decoded yet.
    received: Bytes,
    /// The bytes that are left of a response whose first fields are decoded.
    rest: Option<usize>,
    /// Whether the status has arrived, and is OK.
    has_ended: bool,
    silence_max: Option<Duration>,
    _requests: SendStream<Bytes>,
    message: PhantomData<fn() -> A>,
}

impl<A> Responses<A> {
    pub(crate) async fn begin(
        response: ResponseFuture,
        requests: SendStream<Bytes>,
        silence_max: Option<Duration>,
    ) -> Result<Self, Error> {
        let response = within(silence_max, response).await?.map_err(Error::broken)?;
        let (head, body) = response.into_parts();
        let has_ended = has_succeeded(&head.headers)?;
        if !head.status.is_success() {
            return Err(Error::NotGrpc(head.status));
        }
        let (received, message) = (Bytes::new(), PhantomData);
        Ok(Self {
            body,
            received,
            rest: None,
            has_ended,
            silence_max,
            _requests: requests,
            message,
        })
    }

    /// Waits for more bytes, or for the status.
    async fn receive(&mut self) -> Result<(), Error> {
        let Some(chunk) = within(self.silence_max, self.body.data()).await? else {
            let trailers = self.body.trailers().await.map_err(Error::broken)?;
            self.has_ended = has_succeeded(&trailers.unwrap_or_default())?;
            return self.has_ended.then_some(()).ok_or_else(|| Error::broken("no gRPC status"));
        };
        let chunk = chunk.map_err(Error::broken)?;
        self.body.flow_control().release_capacity(chunk.len()).map_err(Error::broken)?;
        if self.received.is_empty() {
            self.received = chunk;
        } else {
            let mut joined = BytesMut::from(std::mem::take(&mut self.received));
            joined.put(chunk);
            self.received = joined.freeze();
        }
        Ok(())
    }
}

impl<A: Message + Default> Responses<A> {
    /// The next response; `None` if the call has succeeded. The future may be dropped at any time.
    pub async fn next(&mut self) -> Result<Option<A>, Error> {
        loop {
            if let Some(&[_, a, b, c, d]) = self.received.first_chunk() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if length > MESSAGE_BYTES_MAX {
                    return Err(Error::TooLong(length));
                }
                if self.received.len() >= PREFIX_BYTES + length {
                    self.received.advance(PREFIX_BYTES);
                    return A::decode(self.received.split_to(length))
                        .map(Some)
                        .map_err(Error::broken);
                }
            }
            match (self.has_ended, self.received.is_empty()) {
                (false, _) => self.receive().await?,
                (true, true) => return Ok(None),
                (true, false) => return Err(Error::broken("the call ends within a response")),
            }
        }
    }

    /// The next response, which must exist. The future may be dropped at any time.
    pub async fn expect(&mut self) -> Result<A, Error> {
        self.next().await?.ok_or_else(|| Error::broken("the server has ended a call"))
    }

    /// The fields of a response that have arrived, and whether they are its last. Only they are in memory, so the
    /// response may have any length. Use no other method before its last fields. The future may be dropped at any time.
    pub async fn expect_fields(&mut self) -> Result<(A, bool), Error> {
        loop {
            if self.rest.is_none()
                && let Some(&[_, a, b, c, d]) = self.received.first_chunk()
            {
                self.received.advance(PREFIX_BYTES);
                self.rest = Some(u32::from_be_bytes([a, b, c, d]) as usize);
            }
            if let Some(rest) = self.rest {
                let is_last = self.received.len() >= rest;
                let length = if is_last { rest } else { length_of_whole_fields(&self.received) };
                if is_last || length > 0 {
                    self.rest = (!is_last).then_some(rest - length);
                    let fields =
                        A::decode(self.received.split_to(length)).map_err(Error::broken)?;
                    return Ok((fields, is_last));
                }
                if self.received.len() > MESSAGE_BYTES_MAX {
                    return Err(Error::TooLong(rest));
                }
            }
            if self.has_ended {
                return Err(Error::broken("the server has ended a call"));
            }
            self.receive().await?;
        }
    }
}

fn length_of_whole_fields(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some(after) = after_field(rest) {
        rest = after;
    }
    bytes.len() - rest.len()
}

/// What follows the first field, if that is whole. The low bits of its key are its wire type.
fn after_field(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut number = || prost::decode_length_delimiter(&mut bytes).ok();
    let length = match number()? & 7 {
        0 => number().map(|_| 0)?,
        1 => 8,
        2 => number()?,
        5 => 4,
        _ => return None,
    };
    bytes.get(length..)
}

async fn within<T>(time: Option<Duration>, work: impl Future<Output = T>) -> Result<T, Error> {
    let Some(time) = time else { return Ok(work.await) };
    tokio::time::timeout(time, work).await.map_err(|_| Error::Silent)
}

/// Whether the headers have the status OK. Any other status is an error.
fn has_succeeded(headers: &HeaderMap) -> Result<bool, Error> {
    let Some(status) = headers.get(&STATUS) else { return Ok(false) };
    if status == "0" {
        return Ok(true);
    }
    // tonic decodes the text. It would panic at details that are not in base64.
    let mut headers = headers.clone();
    headers.remove("grpc-status-details-bin");
    let status = Status::from_header_map(&headers).expect("the headers have a status");
    Err(Error::Status(status.code(), status.message().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Empty;
    use crate::methods::LEASE_LEASES;
    use crate::{Connection, Options};

    /// A connection to a server that sends these frames and this status. "never" leaves the call open.
    async fn connect(frames: &'static [&[u8]], status: Option<&'static str>) -> Connection {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(async move {
            let mut server = h2::server::handshake(far).await.unwrap();
            let (_request, mut respond) = server.accept().await.unwrap().unwrap();
            let mut body = respond.send_response(http::Response::new(()), false).unwrap();
            frames.iter().for_each(|frame| body.send_data((*frame).into(), false).unwrap());
            if status != Some("never") {
                let status = status.map(|it| (STATUS.clone(), it.parse().unwrap()));
                body.send_trailers(status.into_iter().collect()).unwrap();
            }
            server.accept().await;
        });
        let options = Options { silence_max: Some(Duration::from_secs(1)), ..Options::DEFAULT };
        Connection::over(near, "http://a", options).await.unwrap()
    }

    async fn outcome(frames: &'static [&[u8]], status: Option<&'static str>) -> String {
        let connection = connect(frames, status).await;
        format!("{:?}", connection.call(LEASE_LEASES, &Empty {}).await.map(|it| it.leases))
    }

    /// etcd puts up to a thousand revisions into one response of a watch.
    #[tokio::test(start_paused = true)]
    async fn fields_are_decoded_as_they_arrive_whatever_the_length_of_their_response() {
        const FRAMES: &[&[u8]] = &[
            b"\0\0\0\0\x08\x12\x02\x08\x01\x12",
            b"\x02\x08",
            b"\x02\0\0\0\0\0\0\x7f\0",
            b"\0\0\x18\x05\x12\x02\x08\x03\x12\x02",
        ];
        let connection = connect(FRAMES, Some("never")).await;
        let mut responses = connection.stream(LEASE_LEASES, &[Empty {}]).await.unwrap();
        for expected in [(vec![1], false), (vec![2], true), (vec![], true), (vec![3], false)] {
            let (fields, is_last) = responses.expect_fields().await.unwrap();
            let ids: Vec<i64> = fields.leases.iter().map(|lease| lease.id).collect();
            assert_eq!((ids, is_last), expected);
        }
        assert!(matches!(responses.expect_fields().await, Err(Error::Silent)));
    }

    /// An import would take a part of a snapshot for the whole.
    #[tokio::test(start_paused = true)]
    async fn call_succeeds_only_with_one_whole_response_and_the_status_ok() {
        const SPLIT: &[&[u8]] = &[b"\0\0", b"\0\0\x04\x12", b"\x02\x08\x07"];
        for (frames, status, expected) in [
            (SPLIT, Some("0"), "id: 7"),
            (&[&[0; 5]], Some("5"), "NotFound"),
            (&[&[0; 5]], None, "no gRPC status"),
            (&[&[0; 5]], Some("never"), "Silent"),
            (&[&[0; 7]], Some("0"), "ends within a response"),
            (&[&[0; 10]], Some("0"), "several responses"),
            (&[], Some("0"), "has ended a call"),
            (&[b"\0\x7f\0\0\0"], Some("never"), "TooLong"),
        ] {
            let outcome = outcome(frames, status).await;
            assert!(outcome.contains(expected), "{expected}: {outcome}");
        }
    }
}
