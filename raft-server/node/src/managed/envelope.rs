//! The entries that the library adds to the log, and their outputs.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::clock::Stamp;

/// Begins an envelope and a captured record. In postcard no enum, list, string or number of 64 bits begins so.
pub(crate) const MARK: &[u8; 11] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffm";

/// Follows [`Outcome::SessionEnded`] for a command with the id of another one. It stays within the node.
pub(crate) const ID_REUSED: &[u8] = b"reused";

/// Identifies a command, so that it is executed once however often it is proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommandId<'a> {
    /// The authenticated name that has opened the session. Under any other name the session does not exist.
    pub owner: &'a str,
    /// From [`NodeHandle::open_session`](crate::NodeHandle::open_session).
    pub session: u64,
    /// Counts the commands of the session from 1. A session has one command in progress at a time.
    pub serial: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Envelope<'a> {
    /// Every member reads envelopes, and the state has this version.
    Begin(u32),
    /// Every member contains this version: the state is migrated to it.
    Switch(u32),
    Open {
        owner: &'a str,
    },
    /// The command follows. It is known to decode in this version.
    Command {
        version: u32,
        #[serde(borrow)]
        id: Option<CommandId<'a>>,
    },
    /// An entry of a version with a context follows. Without one this is a tick, in which timers fire.
    Timed(#[serde(borrow)] Timing<'a>),
    /// As `Open`, with an id that no other history gives out. Written once the members have agreed on it.
    OpenInHistory {
        owner: &'a str,
        history: u64,
    },
}

/// What the context of an entry is made of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timing<'a> {
    /// `None` before a `Begin` or a `Switch`, which only states that its version has a context.
    pub(crate) stamp: Option<Stamp>,
    /// Of a command without a session.
    #[serde(borrow)]
    pub(crate) caller: Option<&'a str>,
}

/// What precedes the output of an entry with an envelope.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The output of the state machine follows.
    Executed,
    /// This session is open.
    Opened(u64),
    /// An earlier attempt was executed.
    OutputNotKept,
    /// The session does not exist, or has executed a later command.
    SessionEnded,
    /// The entry had no effect, and is proposed again. The cluster has switched since its command was checked, or has
    /// another leader than the one that stamped it.
    OtherVersion,
}

impl<'a> Envelope<'a> {
    pub(crate) fn around(self, command: &[u8]) -> Bytes {
        joined(&(MARK, self), command)
    }

    /// `None` for a command without an envelope.
    pub(crate) fn of(entry: &'a Bytes) -> postcard::Result<Option<(Self, Bytes)>> {
        let Some(content) = entry.strip_prefix(MARK) else { return Ok(None) };
        let (envelope, command) = postcard::take_from_bytes(content)?;
        Ok(Some((envelope, entry.slice_ref(command))))
    }
}

impl<'a> Timing<'a> {
    pub(crate) fn around(self, entry: &[u8]) -> Bytes {
        Envelope::Timed(self).around(entry)
    }

    /// The timing of an entry that has one, and the entry within it.
    pub(crate) fn of(entry: &'a Bytes) -> Option<(Self, Bytes)> {
        let (Envelope::Timed(timing), within) = Envelope::of(entry).ok()?? else { return None };
        Some((timing, within))
    }
}

impl Outcome {
    /// The output of an entry with this outcome.
    #[must_use]
    pub fn before(self, output: &[u8]) -> Bytes {
        joined(&self, output)
    }

    pub(crate) fn of(output: &Bytes) -> (Self, Bytes) {
        let (outcome, rest) = postcard::take_from_bytes(output).expect("this node has encoded it");
        (outcome, output.slice_ref(rest))
    }
}

pub(crate) fn joined(head: &impl Serialize, rest: &[u8]) -> Bytes {
    let bytes = postcard::to_extend(head, Vec::with_capacity(64 + rest.len()));
    let mut bytes = bytes.expect("postcard supports these types");
    bytes.extend_from_slice(rest);
    bytes.into()
}
