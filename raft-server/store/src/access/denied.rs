//! The refusal of a request for lack of a right.

use std::fmt;

use raft_server_protocol::commands::KeyRange;

/// A right that a request needs.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Right {
    /// To read these keys.
    Read(KeyRange),
    /// To write or delete these keys.
    Write(KeyRange),
    /// To write some key, or to administer the cluster.
    WriteSome,
    /// To administer the cluster; the text names what for.
    Administer(&'static str),
}

/// A client lacks a right. The request has no effect, and a retry does not help at any node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "permission denied: client `{client}` lacks the right {right}; grant it {source_of_rights}"
)]
#[non_exhaustive]
pub struct Denied {
    /// The name in the certificate of the client.
    pub client: String,
    /// What it lacks.
    pub right: Right,
    pub(super) source_of_rights: &'static str,
}

pub(super) const CONFIGURATION: &str = "in [[roles]] of the configuration of every node";
pub(super) const NO_ROLES: &str = "in [[roles]] of the configuration of every node: without roles, only `admin` and the members have it. \
     The first role ends these defaults, so write roles for `admin` and all other clients too; a backup also needs \
     `read = [\"\"]`";
pub(super) const USERS: &str =
    "to the user with that name (`etcdctl user grant-role`): authentication is enabled";

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(keys) => write!(f, "`read` for {}", Shown(keys)),
            Self::Write(keys) => write!(f, "`write` for {}", Shown(keys)),
            Self::WriteSome => f.write_str("`write` for some key, or `administer`"),
            Self::Administer(purpose) => write!(f, "`administer`, which is needed to {purpose}"),
        }
    }
}

/// A range as a short text.
struct Shown<'a>(&'a KeyRange);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            KeyRange::Key(key) => write!(f, "the key `{}`", short(key)),
            KeyRange::Prefix(prefix) if prefix.is_empty() => f.write_str("all keys"),
            KeyRange::Prefix(prefix) => write!(f, "the keys that begin with `{}`", short(prefix)),
            KeyRange::Span { start, end } => {
                write!(f, "the keys from `{}` to `{}`", short(start), short(end))
            }
            KeyRange::From(start) => write!(f, "the keys from `{}` on", short(start)),
        }
    }
}

/// A client chooses the key, and the text may be logged.
fn short(key: &[u8]) -> String {
    const SHOWN_BYTES_MAX: usize = 100;
    let shown = key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii();
    let rest = if key.len() > SHOWN_BYTES_MAX { "..." } else { "" };
    format!("{shown}{rest}")
}
