//! The commands of version 6: the version, and then protocol buffers.
//!
//! Such a command wraps one of an earlier version, and has its rules and its output. It adds what the proposer knows and the
//! store does not, so that the outcome still depends on the log alone.

use bytes::Bytes;
use prost::Message;
use raft_core::ports::BootstrapFingerprint;

use super::floor::RevisionFloor;
use super::memory_bounds::MemoryBounds;
use crate::etcd_types::store::MemberMemory;

/// A command that release 0.1.4 stops at.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Version6 {
    /// A command of an earlier version.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
    /// Who opens or uses a session: see [`owner_named`](Self::owner_named). For any other owner the session does not exist.
    #[prost(fixed64, optional, tag = "2")]
    pub owner: Option<u64>,
    /// The identity of the history, on which the id of an opened session depends.
    #[prost(fixed64, optional, tag = "3")]
    pub history: Option<u64>,
    /// In place of a command: skips revisions after a recovery, as [`Version4::Skip`](crate::Version4::Skip) does.
    #[prost(message, optional, tag = "4")]
    pub floor: Option<RevisionFloor>,
    /// Beyond these, the command is refused.
    #[prost(message, optional, tag = "5")]
    pub bounds: Option<MemoryBounds>,
    /// In place of a command: records a bound of a member, for the proposers of later commands. It upgrades the store.
    #[prost(message, optional, tag = "6")]
    pub announcement: Option<MemberMemory>,
}

impl Version6 {
    /// The first byte.
    pub const VERSION: u8 = 6;

    /// The owner for the name in a certificate. An authority chooses those names, so the hash needs no key.
    #[must_use]
    pub fn owner_named(name: &str) -> u64 {
        BootstrapFingerprint(0xcbf2_9ce4_8422_2325).with(name.as_bytes()).0
    }

    /// The entry of the log.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(1 + self.encoded_len());
        bytes.push(Self::VERSION);
        self.encode(&mut bytes).expect("a vector grows as needed");
        bytes.into()
    }

    /// `None` if the bytes are another command. The wrapped command is a slice of them.
    #[must_use]
    pub fn from_bytes(bytes: &Bytes) -> Option<Self> {
        if bytes.first() != Some(&Self::VERSION) {
            return None;
        }
        Self::decode(bytes.slice(1..)).ok()
    }

    /// The command that an entry wraps, or else the entry.
    #[must_use]
    pub fn unwrapped(entry: &Bytes) -> Bytes {
        Self::from_bytes(entry).map_or_else(|| entry.clone(), |it| it.command)
    }
}
