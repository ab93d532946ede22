//! The two encodings of messages and errors.

use bytes::Bytes;
use hyper::StatusCode;
use raft_server_port::budgets::Share;
use raft_server_store::etcd_types::{Code, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::service::SharedResponse;

/// The longest message of the server.
const SENT_BYTES_MAX: usize = i32::MAX as usize;
/// A message of gRPC begins with whether it is compressed, and its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// A message that has both encodings.
pub(super) trait Message:
    prost::Message + Default + Serialize + DeserializeOwned + 'static
{
}

impl<M: prost::Message + Default + Serialize + DeserializeOwned + 'static> Message for M {}

/// A response of a stream.
pub(super) trait StreamItem: 'static {
    /// Appends it. Returns what must be kept until it is sent.
    fn encode_in(self, encoding: Encoding, out: &mut Vec<u8>) -> Result<Vec<Share>, Error>;
}

impl<M: Message> StreamItem for M {
    fn encode_in(self, encoding: Encoding, out: &mut Vec<u8>) -> Result<Vec<Share>, Error> {
        encoding.encode_item(&self, out).map(|()| Vec::new())
    }
}

impl StreamItem for SharedResponse {
    fn encode_in(mut self, encoding: Encoding, out: &mut Vec<u8>) -> Result<Vec<Share>, Error> {
        let shares = std::mem::take(&mut self.shares);
        match encoding {
            Encoding::Grpc => append(self.encoded_len(), out, |out| self.append_to(out))?,
            Encoding::Json => encoding.encode_item(&self.into_message(), out)?,
        }
        Ok(shares)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Encoding {
    Grpc,
    Json,
}

impl Encoding {
    /// Decodes a message without its prefix.
    pub(super) fn decode<M: Message>(self, bytes: Bytes) -> Result<M, Error> {
        let invalid = |error: &dyn std::fmt::Display| {
            Error::new(Code::InvalidArgument, format!("the request does not decode: {error}"))
        };
        match self {
            Self::Grpc => M::decode(bytes).map_err(|error| invalid(&error)),
            Self::Json => {
                let mut value = serde_json::from_slice(&bytes).map_err(|error| invalid(&error))?;
                remove_nulls(&mut value);
                serde_json::from_value(value).map_err(|error| invalid(&error))
            }
        }
    }

    /// Appends the only response of a call.
    pub(super) fn encode<M: Message>(self, message: &M, out: &mut Vec<u8>) -> Result<(), Error> {
        match self {
            Self::Grpc => append(message.encoded_len(), out, |out| message.encode_raw(out)),
            Self::Json => serde_json::to_writer(out, message)
                .map_err(|error| Error::new(Code::Internal, error.to_string())),
        }
    }

    /// Appends one response of a stream.
    fn encode_item<M: Message>(self, message: &M, out: &mut Vec<u8>) -> Result<(), Error> {
        if self == Self::Grpc {
            return self.encode(message, out);
        }
        out.extend_from_slice(br#"{"result":"#);
        self.encode(message, out)?;
        out.extend_from_slice(b"}\n");
        Ok(())
    }
}

/// Appends a message of gRPC, for which `encode` writes so many bytes.
fn append(
    length: usize,
    out: &mut Vec<u8>,
    encode: impl FnOnce(&mut Vec<u8>),
) -> Result<(), Error> {
    out.reserve(PREFIX_BYTES + length);
    out.extend(prefix(length)?);
    encode(out);
    Ok(())
}

/// The prefix of a message of gRPC with this length.
pub(super) fn prefix(length: usize) -> Result<[u8; PREFIX_BYTES], Error> {
    let fitting = u32::try_from(length).ok().filter(|_| length <= SENT_BYTES_MAX);
    let size = raft_core::ReadableBytes(length as u64);
    let text = || format!("the response has {size}, more than gRPC permits: set a limit");
    let [a, b, c, d] =
        fitting.ok_or_else(|| Error::new(Code::ResourceExhausted, text()))?.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// The body of a call that has failed.
pub(super) fn json_error(error: &Error) -> String {
    json!({ "error": error.text(), "code": i32::from(error.code()), "message": error.text() })
        .to_string()
}

/// The last line of a stream that has failed.
pub(super) fn json_stream_error(error: &Error) -> String {
    let status = http_status(error);
    let error = json!({
        "code": i32::from(error.code()),
        "grpc_code": i32::from(error.code()),
        "http_code": status.as_u16(),
        "message": error.text(),
        "http_status": status.canonical_reason(),
    });
    format!("{}\n", json!({ "error": error }))
}

pub(super) const fn http_status(error: &Error) -> StatusCode {
    match error.code() {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// `null` stands for an absent field.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
