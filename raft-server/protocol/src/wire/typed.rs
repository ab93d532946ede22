//! Requests to a typed state machine. They share the stream, the sessions and the refusals with all other requests.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::frame::{FrameError, read_extensible, read_shared_message};
use super::message::{Consistency, Request};
use crate::commands::{SessionSerial, blob};

/// Stands in a [`Request`] for the variant of its body, and precedes a [`TypedRequest`].
pub const TYPED_VARIANT: u8 = 64;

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
