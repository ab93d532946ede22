//! The entries, records, snapshots and notes of shards. The formats are in docs/internals/shards.md.

use std::io::Read;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_core::{GroupId, Incarnation, LogIndex, Membership};
use raft_server_node::SourceReader;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::engine::StoredShard;
use super::keys::KeyRange;
use super::shard::Shard;
use super::steps::{Operation, Step};

/// Precedes every encoded value, together with the version.
pub(super) const MAGIC: &[u8] = b"\xd5sh";
const VERSION: u8 = 1;
/// More than any header or membership takes.
const PART_BYTES_MAX: u32 = 1 << 20;

/// The first byte of an output or an answer.
pub(super) const DONE: u8 = 0;
pub(super) const REFUSED: u8 = 1;
pub(super) const FROZEN: u8 = 2;

/// The beginning of a command or a query.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// The embedder's bytes follow, and concern these keys.
    Data(KeyRange),
    Step(Step),
}

/// What the engine stores about the member on this host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) incarnation: Incarnation,
    pub(super) stage: Stage,
    /// The version of the shard with which this member was created.
    pub(super) created_at: LogIndex,
    pub(super) shard: Shard,
    pub(super) membership: Membership,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Stage {
    /// It waits for a snapshot, and has its description from another host.
    Empty,
    Holding,
    /// The target of a merge has taken or replaced its data.
    Merged,
}

/// The first part of a snapshot. It fits into the bytes that a state check gets.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) state_version: u32,
    pub(super) shard: Shard,
}

/// A committed description of a shard. It was current at `applied` or later.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Fact {
    pub(super) shard: Shard,
    pub(super) applied: LogIndex,
}

/// What hosts send each other. A note may be lost, repeated or late. Variants keep their positions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ShardNote {
    /// Asks for this shard, or else for the shard that has this key.
    Ask(GroupId, Option<Vec<u8>>),
    Tell(Box<Fact>),
    /// The sender runs this incarnation, for the move that this entry has begun.
    Joined(GroupId, LogIndex, Incarnation),
}

/// A snapshot: the parts of the library, and then the embedder's data.
pub(super) struct Captured {
    parts: Bytes,
    data: Box<dyn SnapshotSource>,
}

impl Record {
    pub(super) const fn new(
        shard: Shard,
        membership: Membership,
        stage: Stage,
        incarnation: Incarnation,
    ) -> Self {
        Self { incarnation, stage, created_at: shard.version, shard, membership }
    }

    /// The keys whose data it has.
    pub(super) fn held(&self) -> Option<&KeyRange> {
        (self.stage == Stage::Holding).then_some(&self.shard.keys)
    }

    pub(super) fn stored(&self, applied: LogIndex) -> StoredShard {
        StoredShard { applied, record: encode(self) }
    }
}

impl Fact {
    pub(super) fn of(shard: &Shard) -> Self {
        Self { shard: shard.clone(), applied: shard.version }
    }
}

impl Captured {
    pub(super) fn new(
        header: &Header,
        membership: &Membership,
        data: Box<dyn SnapshotSource>,
    ) -> Self {
        let mut parts = Vec::new();
        for part in [encode(header), encode(membership)] {
            let length = u32::try_from(part.len()).expect("keys and memberships are bounded");
            parts.extend(length.to_le_bytes().into_iter().chain(part));
        }
        Self { parts: parts.into(), data }
    }
}

impl SnapshotSource for Captured {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        if self.parts.is_empty() { self.data.read(buffer) } else { self.parts.read(buffer) }
    }

    fn size_estimate(&self) -> Option<u64> {
        self.data.size_estimate()
    }
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, [MAGIC, &[VERSION]].concat()).expect("postcard supports these types")
}

/// Whether a command begins a move, or continues an operation. A move frees space, and needs a shard that is idle.
pub(crate) fn is_urgent_step(command: &[u8]) -> bool {
    let Ok((Request::Step(step), [])) = decode(command) else { return false };
    !matches!(step, Step::Begin(_, Operation::Split { .. } | Operation::Merge { .. }))
}

/// A value and the bytes after it.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), StorageFailure> {
    let body = bytes.strip_prefix(MAGIC).and_then(|rest| rest.strip_prefix(&[VERSION]));
    body.and_then(|body| postcard::take_from_bytes(body).ok()).ok_or_else(|| {
        StorageFailure::of("the bytes are not in this release's format of shards: upgrade this host if others run a later release")
    })
}

/// Reads the header of a snapshot, or the membership after it.
pub(super) fn read_part<T: DeserializeOwned>(
    source: &mut dyn SnapshotSource,
) -> Result<T, StorageFailure> {
    let (mut reader, mut length, mut part) = (SourceReader(source), [0; 4], Vec::new());
    reader.read_exact(&mut length).map_err(StorageFailure::of)?;
    let length = u32::from_le_bytes(length).min(PART_BYTES_MAX);
    reader.take(length.into()).read_to_end(&mut part).map_err(StorageFailure::of)?;
    Ok(decode(&part)?.0)
}
