//! Frames of the client protocol: each contains one message, encoded with postcard.
//!
//! The format of the frames is the one of `raft-transport-quic`.

use bytes::Bytes;
use raft_transport_quic::FrameTooLarge;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::message::{Response, ResponseBody};
use crate::commands::blob;

/// The largest frame in bytes: a response.
pub const FRAME_BYTES_MAX: usize = 8 << 20;

/// The largest frame in bytes that a node accepts. Commands are smaller, and a node buffers one
/// incomplete frame for each connection.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The largest frame in bytes that a node accepts before the hello of the client.
pub const HELLO_BYTES_MAX: usize = 1 << 10;

/// Why bytes are not a frame, or a frame does not contain a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// The frame exceeds the limit. No memory was allocated for it.
    #[error(transparent)]
    TooLarge(#[from] FrameTooLarge),
    /// The content is not a message of the expected type.
    #[error("malformed frame: {0}")]
    Malformed(String),
    /// The message ends before its frame does.
    #[error("malformed frame: {0} bytes follow the message")]
    TrailingBytes(usize),
}

/// Reads frames from a byte stream.
///
/// It copies the received bytes. Those that are not read yet while too many requests are in flight
/// thus occupy no packet buffers of QUIC, which may be much larger.
#[derive(Debug)]
pub struct FrameReader {
    frames: raft_transport_quic::FrameReader,
}

impl Default for FrameReader {
    /// Creates a reader of frames up to [`FRAME_BYTES_MAX`].
    fn default() -> Self {
        Self { frames: raft_transport_quic::FrameReader::new(FRAME_BYTES_MAX) }
    }
}

impl FrameReader {
    /// Changes the limit. It applies to frames whose length has not been read yet.
    pub const fn limit(&mut self, bytes_max: usize) {
        self.frames.set_bytes_max(bytes_max);
    }

    /// Appends received bytes.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.frames.extend(bytes);
    }

    /// Returns the content of the next frame; `None` if it has not been received completely.
    ///
    /// # Errors
    /// When its length exceeds the limit. The stream cannot be read any further.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        Ok(self.frames.next_frame()?)
    }

    /// The size of the next frame in bytes, if a part of its content has been received and the rest has
    /// not; otherwise 0.
    #[must_use]
    pub fn arriving_bytes(&self) -> usize {
        self.frames.arriving_bytes()
    }
}

/// Appends a message as a frame.
///
/// # Errors
/// When it is larger than [`FRAME_BYTES_MAX`]. `out` is unchanged then.
pub fn write_frame<M: Serialize>(out: &mut Vec<u8>, message: &M) -> Result<(), FrameError> {
    write_frame_within(out, message, FRAME_BYTES_MAX)
}

/// As [`write_frame`], with another limit.
pub fn write_frame_within<M: Serialize>(
    out: &mut Vec<u8>,
    message: &M,
    bytes_max: usize,
) -> Result<(), FrameError> {
    raft_transport_quic::write_frame(out, bytes_max, |out| {
        // Appending in place saves a buffer for the message.
        postcard::serialize_with_flavor(message, Appender(out))
            .map_err(|error| FrameError::Malformed(error.to_string()))
    })
}

/// Encodes a message as the content of a frame, for a transport that has its own framing.
pub fn write_message<M: Serialize>(message: &M) -> Result<Vec<u8>, FrameError> {
    let mut content = Vec::new();
    postcard::serialize_with_flavor(message, Appender(&mut content))
        .map_err(|error| FrameError::Malformed(error.to_string()))?;
    Ok(content)
}

/// Decodes the message that is the content of a frame.
///
/// # Errors
/// When the content is not such a message, or bytes follow it.
pub fn read_message<M: DeserializeOwned>(content: &[u8]) -> Result<M, FrameError> {
    let (message, rest) = postcard::take_from_bytes(content)
        .map_err(|error| FrameError::Malformed(error.to_string()))?;
    if rest.is_empty() { Ok(message) } else { Err(FrameError::TrailingBytes(rest.len())) }
}

/// As [`read_message`]. Keys and values are slices of the frame and keep all of it in memory.
pub fn read_shared_message<M: DeserializeOwned>(content: &Bytes) -> Result<M, FrameError> {
    blob::share(content, || read_message(content))
}

/// Decodes the message at the beginning of a frame's content and ignores the bytes that follow it:
/// later versions may append fields to a hello.
///
/// # Errors
/// When the content does not begin with such a message.
pub fn read_extensible<M: DeserializeOwned>(content: &[u8]) -> Result<M, FrameError> {
    match postcard::take_from_bytes(content) {
        Ok((message, _)) => Ok(message),
        Err(error) => Err(FrameError::Malformed(error.to_string())),
    }
}

/// Appends a frame with a response, and with the result of a typed request.
///
/// # Errors
/// As [`write_frame`].
pub fn write_response(
    out: &mut Vec<u8>,
    response: &Response,
    result: &[u8],
) -> Result<(), FrameError> {
    raft_transport_quic::write_frame(out, FRAME_BYTES_MAX, |out| {
        postcard::serialize_with_flavor(response, Appender(out))
            .map(|()| out.extend_from_slice(result))
            .map_err(|error| FrameError::Malformed(error.to_string()))
    })
}

/// Decodes what [`write_response`] has written.
///
/// # Errors
/// As [`read_message`].
pub fn read_response(content: &Bytes) -> Result<(Response, Bytes), FrameError> {
    match postcard::take_from_bytes::<Response>(content) {
        Ok((response, rest)) if rest.is_empty() || response.body == ResponseBody::Pong => {
            Ok((response, content.slice_ref(rest)))
        }
        Ok((_, rest)) => Err(FrameError::TrailingBytes(rest.len())),
        Err(error) => Err(FrameError::Malformed(error.to_string())),
    }
}

/// Appends to a vector without discarding its content.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}
