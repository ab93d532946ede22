//! The commands of version 4: the version, a byte for the kind, and big-endian numbers of eight bytes.
//!
//! | kind | then |
//! | --- | --- |
//! | 0 | the number of revisions that are skipped |
//! | 1 | a session, a serial, and a command of version 3 |
//! | 40 | an amount, and a byte for the retention: 0 none, 1 milliseconds, 2 revisions |
//! | 50 | no number, but a `Command` of `proto/follow.proto` |

use std::time::Duration;

use bytes::{Buf, Bytes};
use raft_server_protocol::commands::{SessionId, SessionSerial};
use raft_server_protocol::settings::Retention;

/// The name under which the members agree on the version of the command rules.
pub const COMMAND_RULES: &str = "command-rules";

/// A command that release 0.1.1 stops at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Version4 {
    /// Skips so many revisions after a recovery, and compacts all before them.
    ///
    /// The lost members may have written revisions that the survivors lack, and clients may have seen them. None of
    /// these is used again, and a watch that continues at one ends as compacted.
    Skip(u64),
    /// Changes a store that follows a source. The output is one of version 3.
    Follow(Bytes),
    /// Applies a command of version 3 once, however often it is in the log. The output is that of the command, or one
    /// of version 2 if the session has ended or has not kept it.
    InSession(SessionSerial, Bytes),
    /// Sets what automatic compaction keeps in the whole cluster, or leaves that to the nodes. It upgrades the store.
    Retain(Option<Retention>),
}

impl Version4 {
    /// The first byte.
    pub const VERSION: u8 = 4;

    /// The entry of the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Skip(revisions) => [&[Self::VERSION, 0][..], &revisions.to_be_bytes()].concat(),
            Self::Follow(command) => [&[Self::VERSION, 50][..], command].concat(),
            Self::InSession(SessionSerial { session, serial }, command) => {
                let [session, serial] = [session.0, *serial].map(u64::to_be_bytes);
                [&[Self::VERSION, 1][..], &session, &serial, command].concat()
            }
            Self::Retain(retention) => {
                let (amount, unit) = match *retention {
                    None => (0, 0),
                    Some(Retention::Period(time)) => {
                        (u64::try_from(time.as_millis()).unwrap_or(u64::MAX), 1)
                    }
                    Some(Retention::Revisions(revisions)) => (revisions, 2),
                };
                [&[Self::VERSION, 40][..], &amount.to_be_bytes(), &[unit]].concat()
            }
        }
        .into()
    }

    /// `None` if the bytes are another command.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let [Self::VERSION, kind, ..] = bytes[..] else { return None };
        let mut rest = bytes.slice(2..);
        if kind == 50 {
            return Some(Self::Follow(rest));
        }
        let first = rest.try_get_u64().ok()?;
        match kind {
            0 if rest.is_empty() => Some(Self::Skip(first)),
            1 => {
                let serial = rest.try_get_u64().ok()?;
                Some(Self::InSession(SessionSerial { session: SessionId(first), serial }, rest))
            }
            40 => Some(Self::Retain(match rest[..] {
                [0] => None,
                [1] => Some(Retention::Period(Duration::from_millis(first))),
                [2] => Some(Retention::Revisions(first)),
                _ => return None,
            })),
            _ => None,
        }
    }
}
