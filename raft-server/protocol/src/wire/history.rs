//! The history that a node states at the end of its hello, so that a client can tell it from one that a recovery has replaced.

use serde::{Deserialize, Serialize};

use super::calls::Extensions;
use super::frame::read_extensible;
use super::hello::{ClientHello, ServerHello};

/// The history of a node when a client has connected.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StatedHistory {
    /// Its identity, if the node knows that it is committed.
    pub id: Option<u64>,
    /// The identities of the histories that recoveries have replaced by it.
    pub replaces: Vec<u64>,
}

impl StatedHistory {
    /// A client that wants the history sends this after [`Extensions::SESSIONS`]. In the node's hello it follows the other
    /// extensions, and precedes the history.
    pub const MARK: [u8; 4] = *b"ext4";

    /// Whether the client's hello in the content of this frame asks for the history.
    #[must_use]
    pub fn is_requested(content: &[u8]) -> bool {
        read_extensible::<(ClientHello, Extensions, [[u8; 4]; 2])>(content)
            .is_ok_and(|(.., marks)| marks == [Extensions::SESSIONS, Self::MARK])
    }

    /// The history in the node's hello in the content of this frame. A node of release 0.1.4 states none.
    #[must_use]
    pub fn in_hello(content: &[u8]) -> Option<Self> {
        type Stated<Marks> = (ServerHello, Extensions, Marks, ([u8; 4], StatedHistory));
        let (mark, history) = if Extensions::has_positions::<ServerHello>(content) {
            read_extensible::<Stated<[[u8; 4]; 2]>>(content).ok()?.3
        } else {
            read_extensible::<Stated<[u8; 4]>>(content).ok()?.3
        };
        (mark == Self::MARK).then_some(history)
    }
}
