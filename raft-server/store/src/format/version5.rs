//! The commands of version 5: the version, and then a command of version 3. The output is one of version 3.
//!
//! Two rules differ from version 3, and are those of etcd:
//!
//! - The auth revision does not rise when authentication is enabled, nor when it is disabled or a role is granted twice.
//! - Every user may grant a lease.

use bytes::Bytes;
use raft_server_protocol::commands::Rules;

use crate::etcd_types;

/// A command that release 0.1.2 stops at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version5(pub Bytes);

impl Version5 {
    /// The first byte.
    pub const VERSION: u8 = Rules::V5.version;

    /// The entry of the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        [&[Self::VERSION][..], &self.0[..]].concat().into()
    }

    /// `None` if the bytes are another command.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        bytes.starts_with(&[Self::VERSION, etcd_types::VERSION]).then(|| Self(bytes.slice(1..)))
    }
}
