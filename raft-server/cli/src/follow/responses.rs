//! One call of gRPC, and its responses.

use std::time::Duration;

use bytes::{Buf, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::HeaderMap;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use prost::Message;
use raft_server_daemon::process::exit::{Exit, Failure};
use raft_server_store::etcd_types::{Code, Error};
use tokio::time::timeout;
use tonic::Status;

use super::endpoints::Sender;
use super::fault::{Fault, Kind};

/// The longest time in which nothing arrives.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// A message begins with whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// A connection to one member.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) sender: Sender,
    pub(super) url: String,
    /// The side and the URL, for messages.
    pub(super) origin: String,
    pub(super) token: Option<HeaderValue>,
}

pub(super) struct Responses {
    pub(super) origin: String,
    body: Incoming,
    received: BytesMut,
}

impl Connection {
    /// Sends the only request of a call.
    pub(super) async fn begin(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<Responses, Fault> {
        let (origin, message) = (self.origin.clone(), request.encode_to_vec());
        let length = u32::try_from(message.len()).expect("a request is at most one part of a step");
        let body = [&[0][..], &length.to_be_bytes(), &message].concat();
        // A member that is cut off ends the call, instead of sending no events.
        let mut request = hyper::Request::post(format!("{}/{path}", self.url))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("hasleader", "true");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let request =
            request.body(Full::new(body.into())).map_err(|error| broken(&origin, &error))?;
        let response = timeout(SILENCE_MAX, self.sender.clone().send_request(request)).await;
        let response = response.map_err(|_| silent(&origin))?;
        let (head, body) = response.map_err(|error| broken(&origin, &error))?.into_parts();
        check_status(&origin, &head.headers)?;
        if !head.status.is_success() {
            let message = format!("{origin} serves no gRPC: it responds with {}", head.status);
            return Err(Fault::new(Kind::Connection, message));
        }
        Ok(Responses { origin, body, received: BytesMut::new() })
    }

    /// A call with one response.
    pub(super) async fn call<M: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<M, Fault> {
        let mut responses = self.begin(path, request).await?;
        let response = responses.expect().await?;
        // A stream that is dropped before its end is reset, and servers limit resets.
        responses.next::<M>().await?;
        Ok(response)
    }
}

impl Responses {
    /// The next response, which must exist. The future may be dropped at any time.
    pub(super) async fn expect<M: Message + Default>(&mut self) -> Result<M, Fault> {
        let next = self.next().await?;
        next.ok_or_else(|| {
            Fault::new(Kind::Connection, format!("{} has ended a call", self.origin))
        })
    }

    /// `None` at the end of the call.
    pub(super) async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Fault> {
        loop {
            if let Some(&[_, a, b, c, d]) = self.received.first_chunk() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if length > MESSAGE_BYTES_MAX {
                    let message = format!("{} sends a response of {length} bytes", self.origin);
                    return Err(Fault::new(Kind::TooLong, message));
                }
                if self.received.len() >= PREFIX_BYTES + length {
                    self.received.advance(PREFIX_BYTES);
                    let message = M::decode(self.received.split_to(length).freeze());
                    return message.map(Some).map_err(|error| broken(&self.origin, &error));
                }
            }
            let frame = timeout(SILENCE_MAX, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| silent(&self.origin))? else { return Ok(None) };
            let frame = frame.map_err(|error| broken(&self.origin, &error))?;
            if let Some(data) = frame.data_ref() {
                self.received.extend_from_slice(data);
            } else if let Some(trailers) = frame.trailers_ref() {
                check_status(&self.origin, trailers)?;
            }
        }
    }
}

fn check_status(origin: &str, headers: &HeaderMap) -> Result<(), Fault> {
    match Status::from_header_map(headers).filter(|status| status.code() != Code::Ok) {
        Some(it) => Err(Fault::of_status(origin, Error::new(it.code(), it.message().to_owned()))),
        None => Ok(()),
    }
}

pub(super) fn broken(origin: &str, error: &dyn std::error::Error) -> Fault {
    let causes = Failure::with_sources(Exit::Failure, error);
    Fault::new(Kind::Connection, format!("{origin}: {causes}"))
}

pub(super) fn silent(origin: &str) -> Fault {
    Fault::new(Kind::Silent, format!("{origin} does not respond"))
}
