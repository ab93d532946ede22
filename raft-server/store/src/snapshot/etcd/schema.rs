//! What etcd keeps in its buckets. Releases 3.4 to 3.6 agree on all of it.
//!
//! | bucket | key | value |
//! | --- | --- | --- |
//! | `key` | a [`Position`], then `t` for a deletion | `KeyValue`; that of a deletion has only the key |
//! | `meta` | `scheduledCompactRev`, `finishedCompactRev` | the position of the last compaction that has begun, and ended |
//! | `meta` | `storageVersion` | text such as `3.6.0`, since release 3.6 |
//! | `lease` | the id | [`Lease`] |
//! | `auth` | `authEnabled`; `authRevision` | one byte; a number that begins at 1 |
//! | `authUsers`, `authRoles` | the name | [`User`]; `Role`, as in this store |
//!
//! Numbers are eight bytes, big-endian. The revision of the store is the highest one in `key` and `meta`.

use prost::Message;
use raft_server_protocol::commands::Revision;

use crate::etcd_types::etcd::UserAddOptions;

pub(super) const KEYS: &str = "key";
pub(super) const META: &str = "meta";
pub(super) const LEASES: &str = "lease";
pub(super) const AUTH: &str = "auth";
pub(super) const USERS: &str = "authUsers";
pub(super) const ROLES: &str = "authRoles";
/// Each value is JSON, with `name` and `peerURLs`.
pub(super) const MEMBERS: &str = "members";
/// Each key is the id of a member, in hexadecimal.
pub(super) const REMOVED_MEMBERS: &str = "members_removed";
pub(super) const CLUSTER: &str = "cluster";
/// Each key is an `AlarmMember`.
pub(super) const ALARMS: &str = "alarm";
/// The buckets about the members, which a new cluster does not take over.
pub(super) const OF_MEMBERS: [&str; 4] = [ALARMS, CLUSTER, MEMBERS, REMOVED_MEMBERS];

/// Ascending.
pub(super) const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// It sorts after those of the compactions.
pub(super) const STORAGE_VERSION: &[u8] = b"storageVersion";
/// In `meta`: the index of the last entry of etcd's log that the database contains.
pub(super) const APPLIED: &[u8] = b"consistent_index";
/// In `meta`, since release 3.5: JSON with the ids of the `voters`.
pub(super) const ROLES_OF_MEMBERS: &[u8] = b"confState";
/// In `cluster`: text such as `3.5.0`, the earliest release among the members.
pub(super) const CLUSTER_VERSION: &[u8] = b"clusterVersion";
pub(super) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(super) const AUTH_REVISION: &[u8] = b"authRevision";

/// The highest revision and version. It leaves room for further ones in a signed number.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// The place of a change in the history: the revision, `_`, and the number of the change in it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Position {
    pub(super) revision: Revision,
    pub(super) number: u32,
    pub(super) is_deletion: bool,
}

impl Position {
    pub(super) fn encode(&self) -> Vec<u8> {
        let [revision, number] = [self.revision.get(), self.number.into()].map(u64::to_be_bytes);
        let mark: &[u8] = if self.is_deletion { b"t" } else { b"" };
        [&revision[..], b"_", &number, mark].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (revision, rest) = bytes.split_first_chunk()?;
        let (number, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
        let revision = Revision(u64::from_be_bytes(*revision));
        let number = u64::from_be_bytes(*number).try_into().ok()?;
        let is_valid = revision.get() <= NUMBER_MAX && matches!(mark, b"" | b"t");
        is_valid.then_some(Self { revision, number, is_deletion: !mark.is_empty() })
    }
}

/// A lease. The time that it had left is not read: it begins again.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Lease {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
    #[prost(int64, tag = "2")]
    pub(super) ttl: i64,
}

/// A user.
#[derive(Clone, PartialEq, Message)]
pub(super) struct User {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// In the form of bcrypt.
    #[prost(string, tag = "2")]
    pub(super) password_hash: String,
    #[prost(string, repeated, tag = "3")]
    pub(super) roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}
