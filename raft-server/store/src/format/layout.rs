//! The records on disk, to the byte.
//!
//! | column family | key | value |
//! | --- | --- | --- |
//! | `default` | `state` | term, index, revision, compact revision, keys, and the limits of sessions, 0 for the default: seven numbers |
//! | `default` | `swept` | the compact revision of the last sweep that has ended: one number; may be missing |
//! | `default` | `superseded`, and keys that begin with `superseded:` | [samples](super::sample) |
//! | `default` | `sessions` | the applied index up to which the next records are complete: one number |
//! | `default` | `session:`, then a session id | serial, index of its last command: two numbers |
//! | `versions` | user key, at a revision | create revision, mod revision, version: three numbers; if the highest bit of the version is set, a lease; then the value |
//! | `sessions` | session id | serial, index of its last command: two numbers; if it has an owner, the byte 6 and a number; then the encoded output |
//!
//! Numbers are eight bytes, big-endian. An upgraded store has [further records](super::record_keys). If a value is
//! [kept apart](super::value), its version has the lease 0, and then three numbers: its real lease or 0, the number of
//! the value, and its length.
//!
//! `versions` holds every version of every key once. Its keys have timestamps, which RocksDB compares
//! after the key, the newest first: the revision that wrote the version. So the newest state is read
//! with one lookup, and a past one with a lookup at its revision. A deletion writes a tombstone at its
//! revision. Of the versions that one transaction writes of a key, only the last can be read, and only
//! that one is written.

use raft_core::{LogId, LogIndex, Term};
use raft_server_protocol::commands::{Revision, SessionLimits, StoreRefusal};

use super::value::{REFERENCE_BYTES, Reference, Value};
use crate::etcd_types::LeaseId;

/// Column family of the versions of keys.
pub(crate) const VERSIONS: &str = "versions";
/// Column family of the sessions.
pub(crate) const SESSIONS: &str = "sessions";
/// Key of the state record in the default column family.
pub(crate) const STATE_KEY: &[u8] = b"state";
/// Key of the record of the last sweep in the default column family. Releases that do not know it ignore it.
pub(crate) const SWEPT_KEY: &[u8] = b"swept";

/// Key of the state of the session index in the default column family.
pub(crate) const SESSION_INDEX_KEY: &[u8] = b"sessions";
/// The lowest key of the session index, and the lowest one above it.
pub(crate) const INDEXED_SESSIONS: [&[u8]; 2] = [b"session:", b"session;"];

const NUMBER_BYTES: usize = 8;
const HEAD_BYTES: usize = 3 * NUMBER_BYTES;
/// The bit of the number of a version which states that a lease follows.
const HAS_LEASE: u64 = 1 << 63;
/// Precedes the owner of a session. An output begins with its version, which is never this one.
const HAS_OWNER: u8 = 6;
/// The timestamp that every version is at or before.
pub(crate) const NEWEST: [u8; NUMBER_BYTES] = [0xff; NUMBER_BYTES];

/// A record does not have the form that it was written in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a record of column family `{family}` has {bytes} bytes that do not decode")]
pub(crate) struct DamagedRecord {
    pub(crate) family: &'static str,
    pub(crate) bytes: usize,
}

/// The state record: what is applied, and the newest and oldest revision that can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    /// The last log entry whose effect is in the store.
    pub(crate) applied: LogId,
    /// The newest revision.
    pub(crate) revision: Revision,
    /// The oldest revision that can be read; never above `revision`.
    pub(crate) compact_revision: Revision,
    /// The number of keys.
    pub(crate) keys: u64,
    /// The limits of sessions.
    pub(crate) session_limits: SessionLimits,
}

impl State {
    /// The length of a state record.
    pub(crate) const BYTES: usize = 7 * NUMBER_BYTES;

    /// Whether a revision can be read.
    pub(crate) const fn check_revision(&self, revision: Revision) -> Result<(), StoreRefusal> {
        if revision.get() > self.revision.get() {
            return Err(StoreRefusal::FutureRevision { revision: self.revision });
        }
        if revision.get() < self.compact_revision.get() {
            return Err(StoreRefusal::Compacted { compact_revision: self.compact_revision });
        }
        Ok(())
    }

    /// The record.
    pub(crate) fn encode(&self) -> [u8; Self::BYTES] {
        let SessionLimits { sessions_max, idle_entries_max } = self.session_limits;
        let numbers = [
            self.applied.term.get(),
            self.applied.index.get(),
            self.revision.get(),
            self.compact_revision.get(),
            self.keys,
            sessions_max.unwrap_or_default(),
            idle_entries_max.unwrap_or_default(),
        ];
        let mut record = [0; Self::BYTES];
        for (field, number) in record.as_chunks_mut().0.iter_mut().zip(numbers) {
            *field = number.to_be_bytes();
        }
        record
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DamagedRecord> {
        let damaged = DamagedRecord { family: "default", bytes: bytes.len() };
        let (numbers, rest) = bytes.as_chunks();
        let ([term, index, revision, compact_revision, keys, sessions, idle_entries], []) =
            (numbers, rest)
        else {
            return Err(damaged);
        };
        let limit = |number: &[u8; NUMBER_BYTES]| {
            Some(u64::from_be_bytes(*number)).filter(|number| *number > 0)
        };
        let state = Self {
            applied: LogId::new(
                Term(u64::from_be_bytes(*term)),
                LogIndex(u64::from_be_bytes(*index)),
            ),
            revision: Revision(u64::from_be_bytes(*revision)),
            compact_revision: Revision(u64::from_be_bytes(*compact_revision)),
            keys: u64::from_be_bytes(*keys),
            session_limits: SessionLimits {
                sessions_max: limit(sessions),
                idle_entries_max: limit(idle_entries),
            },
        };
        if state.compact_revision > state.revision {
            return Err(damaged);
        }
        Ok(state)
    }
}

/// One version of one key.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Version<'a> {
    pub(crate) created: Revision,
    pub(crate) modified: Revision,
    pub(crate) version: u64,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) value: Value<'a>,
}

/// What a put and most comparisons need of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Head {
    /// Its value is empty.
    pub(crate) version: Version<'static>,
    /// What the value takes in the record.
    pub(crate) value_bytes: usize,
    pub(crate) apart: Option<Reference>,
}

impl<'a> Version<'a> {
    pub(crate) const fn head(&self) -> Head {
        let Self { created, modified, version, lease, value } = *self;
        let version = Version { created, modified, version, lease, value: Value::EMPTY };
        Head { version, value_bytes: value.record_bytes(), apart: value.reference() }
    }

    /// The length of its record.
    pub(crate) const fn record_bytes(&self) -> usize {
        match (self.value, self.lease) {
            (Value::Inline(value), None) => HEAD_BYTES + value.len(),
            (Value::Inline(value), Some(_)) => HEAD_BYTES + NUMBER_BYTES + value.len(),
            (Value::Apart(_), _) => HEAD_BYTES + REFERENCE_BYTES,
        }
    }

    /// Appends the value of its record.
    pub(crate) fn encode(&self, record: &mut Vec<u8>) {
        record.reserve(self.record_bytes());
        let has_lease = self.lease.is_some() || self.value.reference().is_some();
        let version = self.version | if has_lease { HAS_LEASE } else { 0 };
        for number in [self.created.get(), self.modified.get(), version] {
            record.extend_from_slice(&number.to_be_bytes());
        }
        let lease = self.lease.map_or(0, LeaseId::get).to_be_bytes();
        match self.value {
            Value::Inline(value) => {
                record.extend_from_slice(if has_lease { &lease } else { &[] });
                record.extend_from_slice(value);
            }
            Value::Apart(reference) => {
                record.extend_from_slice([[0; NUMBER_BYTES], lease].as_flattened());
                record.extend_from_slice(&reference.encode());
            }
        }
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DamagedRecord> {
        let damaged = DamagedRecord { family: VERSIONS, bytes: bytes.len() };
        let (created, rest) = number(bytes).ok_or(damaged)?;
        let (modified, rest) = number(rest).ok_or(damaged)?;
        let (version, rest) = number(rest).ok_or(damaged)?;
        let (lease, value) = match (version & HAS_LEASE != 0).then(|| number(rest)) {
            None => (0, Value::Inline(rest)),
            Some(None) => return Err(damaged),
            Some(Some((0, rest))) => {
                let (lease, reference) = number(rest).ok_or(damaged)?;
                (lease, Value::Apart(Reference::decode(reference).ok_or(damaged)?))
            }
            Some(Some((lease, value))) => (lease, Value::Inline(value)),
        };
        Ok(Self {
            created: Revision(created),
            modified: Revision(modified),
            version: version & !HAS_LEASE,
            lease: LeaseId::new(lease.cast_signed()),
            value,
        })
    }
}

/// The timestamp of what a revision writes. RocksDB compares these as little-endian numbers.
pub(crate) const fn timestamp(revision: Revision) -> [u8; NUMBER_BYTES] {
    revision.get().to_le_bytes()
}

/// The revision of a timestamp.
pub(crate) fn revision_of(timestamp: &[u8]) -> Result<Revision, DamagedRecord> {
    let damaged = DamagedRecord { family: VERSIONS, bytes: timestamp.len() };
    let bytes = timestamp.try_into().map_err(|_| damaged)?;
    Ok(Revision(u64::from_le_bytes(bytes)))
}

/// The record of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SessionRecord<'a> {
    /// The serial of its last command.
    pub(crate) serial: u64,
    /// The log index of that command: the sessions with the lowest are evicted first.
    pub(crate) used_at: LogIndex,
    /// The owner that this command has named.
    pub(crate) owner: Option<u64>,
    /// The encoded output of that command.
    pub(crate) output: &'a [u8],
}

impl<'a> SessionRecord<'a> {
    /// The length of a record without an owner and an output.
    pub(crate) const HEAD_BYTES: usize = 2 * NUMBER_BYTES;

    /// Appends the record.
    pub(crate) fn encode(&self, record: &mut Vec<u8>) {
        record.extend_from_slice(&self.serial.to_be_bytes());
        record.extend_from_slice(&self.used_at.get().to_be_bytes());
        if let Some(owner) = self.owner {
            record.push(HAS_OWNER);
            record.extend_from_slice(&owner.to_be_bytes());
        }
        record.extend_from_slice(self.output);
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DamagedRecord> {
        let damaged = DamagedRecord { family: SESSIONS, bytes: bytes.len() };
        let (serial, rest) = number(bytes).ok_or(damaged)?;
        let (used_at, rest) = number(rest).ok_or(damaged)?;
        let (owner, output) = match rest {
            [HAS_OWNER, rest @ ..] => {
                let (owner, output) = number(rest).ok_or(damaged)?;
                (Some(owner), output)
            }
            output => (None, output),
        };
        Ok(Self { serial, used_at: LogIndex(used_at), owner, output })
    }
}

/// The key of a session.
pub(crate) const fn session_key(session: u64) -> [u8; NUMBER_BYTES] {
    session.to_be_bytes()
}

/// The key of a session in the session index.
pub(crate) fn indexed_session_key(session: u64) -> [u8; 2 * NUMBER_BYTES] {
    let mut key = [0; 2 * NUMBER_BYTES];
    let (prefix, id) = key.split_at_mut(NUMBER_BYTES);
    prefix.copy_from_slice(INDEXED_SESSIONS[0]);
    id.copy_from_slice(&session_key(session));
    key
}

/// Decodes a key of the session index.
pub(crate) fn decode_indexed_session_key(bytes: &[u8]) -> Result<u64, DamagedRecord> {
    let damaged = DamagedRecord { family: "default", bytes: bytes.len() };
    decode_session_key(bytes.strip_prefix(INDEXED_SESSIONS[0]).ok_or(damaged)?)
}

/// Decodes the key of a session.
pub(crate) fn decode_session_key(bytes: &[u8]) -> Result<u64, DamagedRecord> {
    match number(bytes) {
        Some((session, [])) => Ok(session),
        Some(_) | None => Err(DamagedRecord { family: SESSIONS, bytes: bytes.len() }),
    }
}

fn number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Damaged records must be reported, not read as numbers.
    #[test]
    fn truncated_records_are_damaged() {
        let session_limits = SessionLimits { sessions_max: Some(5), idle_entries_max: None };
        let state = State { revision: Revision(3), keys: 2, session_limits, ..State::default() };
        let bytes = state.encode();
        assert_eq!((State::decode(&bytes), bytes.len()), (Ok(state), State::BYTES));
        for cut in 0..bytes.len() {
            assert!(State::decode(&bytes[..cut]).is_err(), "{cut}");
        }
        assert!(State::decode(&[&bytes[..], &[0]].concat()).is_err());
        assert!(Version::decode(&[0; 23]).is_err());
        assert!(SessionRecord::decode(&[0; 15]).is_err());
        assert!(decode_session_key(&[0; 9]).is_err());
    }
}
