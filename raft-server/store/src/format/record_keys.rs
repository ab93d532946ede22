//! The keys of the records that an upgraded store has in the default column family.
//!
//! | key | value, a message of `proto/store.proto` |
//! | --- | --- |
//! | `change:`, revision, part (four bytes) | `Changes` |
//! | `table:a`, member, kind (four bytes) | etcd's `AlarmMember` |
//! | `table:f` | `Following` of `proto/follow.proto` |
//! | `table:k`, lease, user key | empty: the key is attached to the lease |
//! | `table:l`, lease | `Lease` |
//! | `table:m`, node | `Member` |
//! | `table:p`, offset | `Part` of `proto/follow.proto` |
//! | `table:r`, name | `Role` |
//! | `table:s` | `Status` |
//! | `table:u`, name | `User` |
//!
//! Changes are the lowest keys of the family. So a new table file overlaps only the file with the newest ones,
//! and RocksDB does not write the others again.

use raft_server_protocol::commands::Revision;

use super::layout::DamagedRecord;
use crate::etcd_types::etcd::AlarmMember;

/// The lowest key of the changes, and the lowest one above them.
pub(crate) const CHANGES: [&[u8]; 2] = [b"change:", b"change;"];
/// The same for the tables.
pub(crate) const TABLES: [&[u8]; 2] = [b"table:", b"table;"];

/// The byte after `table:`.
pub(crate) const ALARM: u8 = b'a';
pub(crate) const ATTACHED: u8 = b'k';
pub(crate) const FOLLOWING: u8 = b'f';
pub(crate) const LEASE: u8 = b'l';
pub(crate) const MEMBER: u8 = b'm';
pub(crate) const PART: u8 = b'p';
pub(crate) const ROLE: u8 = b'r';
pub(crate) const STATUS: u8 = b's';
pub(crate) const USER: u8 = b'u';

pub(crate) fn change(revision: Revision, part: u32) -> [u8; 19] {
    let mut key = [0; 19];
    key[..7].copy_from_slice(CHANGES[0]);
    key[7..15].copy_from_slice(&revision.get().to_be_bytes());
    key[15..].copy_from_slice(&part.to_be_bytes());
    key
}

pub(crate) fn revision_of_change(key: &[u8]) -> Result<Revision, DamagedRecord> {
    match key.strip_prefix(CHANGES[0]).and_then(<[u8]>::split_first_chunk) {
        Some((revision, [_, _, _, _])) => Ok(Revision(u64::from_be_bytes(*revision))),
        Some(_) | None => Err(DamagedRecord { family: "default", bytes: key.len() }),
    }
}

pub(crate) fn table(kind: u8, name: &[u8]) -> Vec<u8> {
    [TABLES[0], &[kind], name].concat()
}

pub(crate) fn attached(lease: i64, key: &[u8]) -> Vec<u8> {
    [TABLES[0], &[ATTACHED], &lease.to_be_bytes(), key].concat()
}

pub(crate) fn alarm(alarm: &AlarmMember) -> Vec<u8> {
    table(ALARM, &[&alarm.member_id.to_be_bytes()[..], &alarm.alarm.to_be_bytes()].concat())
}
