//! Requests to a typed state machine. They share the stream, the sessions and the refusals with all other requests.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::frame::{FrameError, read_extensible, read_shared_message};
use super::message::{Consistency, Request};
use crate::commands::{SessionSerial, blob};

/// Stands in a [`Request`] for the variant of its body, and precedes a [`TypedRequest`].
pub const TYPED_VARIANT: u8 = 64;

/// Likewise for a [`PositionedRequest`]. Only for a node with [`Extensions::POSITIONS`](super::Extensions::POSITIONS).
pub const POSITIONED_VARIANT: u8 = 65;

/// No wait lasts longer.
pub const WAIT_TIME_MAX: Duration = Duration::from_secs(60);

/// Why no session is opened while a member runs a program without them.
pub const NO_SESSIONS: &str = "sessions are available once every member runs a program with them";

/// The response to one that succeeds is a `Pong`, with the result in the rest of the frame.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TypedRequest {
    /// An encoded command. The result is its output.
    Command(Option<SessionSerial>, #[serde(with = "blob")] Bytes),
    /// An encoded query. The result is its answer.
    Query(Consistency, #[serde(with = "blob")] Bytes),
    /// Switches to the latest version of the state machine. The result is that version.
    Upgrade,
}

/// As a [`TypedRequest`], whose result follows a [`Positioned`]. A position is its text.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PositionedRequest {
    /// An encoded command.
    Command(Option<SessionSerial>, #[serde(with = "blob")] Bytes),
    /// An encoded query, for a state that is at least as new as the position.
    Query(String, #[serde(with = "blob")] Bytes),
    /// Waits until the answer has another digest. The result is empty if it still has the known one when the time is over. A
    /// wait does not count for the limit of requests in flight.
    Wait {
        /// The digest and the position of the last answer.
        known: Option<(u64, String)>,
        /// The time limit.
        milliseconds: u32,
        /// The encoded query.
        #[serde(with = "blob")]
        query: Bytes,
    },
}

/// What precedes the result of a [`PositionedRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Positioned {
    /// Of the command or of the answer.
    pub position: String,
    /// Of the answer to a wait.
    pub digest: Option<u64>,
}

impl PositionedRequest {
    /// Decodes a frame, and returns the id too. `None` for an [`AnyRequest`].
    ///
    /// # Errors
    /// When it is no request.
    pub fn read(frame: &Bytes) -> Result<Option<(u64, Self)>, FrameError> {
        if read_extensible::<(u64, u8)>(frame)?.1 != POSITIONED_VARIANT {
            return Ok(None);
        }
        read_shared_message(frame).map(|(id, _, request): (_, u8, _)| Some((id, request)))
    }
}

impl Positioned {
    /// The head of a result.
    #[must_use]
    pub const fn new(position: String, digest: Option<u64>) -> Self {
        Self { position, digest }
    }

    /// This head, and an output or an answer.
    #[must_use]
    pub fn before(&self, result: &[u8]) -> Bytes {
        let mut bytes = postcard::to_extend(self, Vec::new()).unwrap_or_default();
        bytes.extend_from_slice(result);
        bytes.into()
    }

    /// The head of these bytes, and the rest.
    ///
    /// # Errors
    /// When they begin with none.
    pub fn of(bytes: &Bytes) -> Result<(Self, Bytes), FrameError> {
        let head: Self = read_extensible(bytes)?;
        let length = head.before(&[]).len().min(bytes.len());
        Ok((head, bytes.slice(length..)))
    }
}

/// A frame on the stream of requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AnyRequest {
    /// About the node, a session or keys.
    Native(Request),
    /// With its id.
    Typed(u64, TypedRequest),
}

impl AnyRequest {
    /// Decodes a frame.
    ///
    /// # Errors
    /// When it is no request.
    pub fn read(frame: &Bytes) -> Result<Self, FrameError> {
        if read_extensible::<(u64, u8)>(frame)?.1 != TYPED_VARIANT {
            return read_shared_message(frame).map(Self::Native);
        }
        read_shared_message(frame).map(|(id, _, request): (_, u8, _)| Self::Typed(id, request))
    }
}
