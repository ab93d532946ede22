//! The entries, records, snapshots and notes of shards. The formats are in docs/internals/shards.md.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_core::{GroupId, Incarnation, LogIndex, Membership};
use raft_server_node::hosted::{child_history, has_agreement, read_after_prefix};
use raft_server_node::{HistoryId, SourceReader};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::engine::StoredShard;
use super::extension::{AGREEMENT, Extension};
use super::keys::KeyRange;
use super::lineage::{Lineage, MergedShard};
use super::questions::{Answer, Question};
use super::sessions::Sessions;
use super::shard::{Change, Shard};
use super::steps::{Operation, Step};

/// Precedes every encoded value, together with the version.
pub(super) const MAGIC: &[u8] = b"\xd5sh";
const VERSION: u8 = 1;
/// In place of that, for the record and the snapshot of a managed shard. Release 0.1.3 must not read them: it would skip every
/// command in an envelope.
const MANAGED_VERSION: u8 = 2;
/// More than any header or membership takes.
const PART_BYTES_MAX: u32 = 1 << 20;
/// More than the sessions take, with their outputs and their keys.
const SESSIONS_BYTES_MAX: u32 = 1 << 28;

/// The first byte of an output or an answer.
pub(super) const DONE: u8 = 0;
pub(super) const REFUSED: u8 = 1;
pub(super) const FROZEN: u8 = 2;
pub(super) const DROPPED: u8 = 3;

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
    /// In the appendix.
    #[serde(skip)]
    pub(super) lineage: Lineage,
    /// In a second appendix.
    #[serde(skip)]
    pub(super) extension: Extension,
}

/// The parts of a snapshot between its header and the embedder's data.
pub(super) struct Contents {
    pub(super) membership: Membership,
    pub(super) lineage: Lineage,
    pub(super) extension: Extension,
    /// Without a version if the shard has no sessions.
    pub(super) sessions: Sessions,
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
    /// The history of its child or its source, if the member knows it. In the appendix.
    #[serde(skip)]
    pub(super) partner: Option<u64>,
    /// Whether the member has stated that it does not lead. In the appendix.
    #[serde(skip)]
    pub(super) is_of_follower: bool,
}

/// What hosts send each other. A note may be lost, repeated or late. Variants keep their positions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ShardNote {
    /// Asks for this shard, or else for the shard that has this key.
    Ask(GroupId, Option<Vec<u8>>),
    Tell(Box<Fact>),
    /// The sender runs this incarnation, for the move that this entry has begun.
    Joined(GroupId, LogIndex, Incarnation),
    /// Asks for the proof that the shard with this history and this first key was merged away.
    AskIfMerged(u64, Vec<u8>),
    /// The sender's member of this shard has the proof.
    Merged(GroupId, MergedShard),
    /// The other response to `AskIfMerged`: the sender's member of this shard names that history as replaced.
    Replaced(GroupId, MergedShard),
    /// The answer has the same id.
    Question(u64, Question),
    Answer(u64, Answer),
}

/// A snapshot: the parts of the library, and then the embedder's data.
pub(super) struct Captured {
    parts: Bytes,
    data: Box<dyn SnapshotSource>,
}

impl Record {
    pub(super) fn new(
        shard: Shard,
        membership: Membership,
        stage: Stage,
        incarnation: Incarnation,
    ) -> Self {
        let (created_at, lineage) = (shard.version, Lineage::default());
        let extension = Extension::default();
        Self { incarnation, stage, created_at, shard, membership, lineage, extension }
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StorageFailure> {
        Ok(Self::take(bytes)?.0)
    }

    /// The sessions that are stored with a record, and the entry after which the shard had them.
    pub(super) fn sessions_in(
        bytes: &[u8],
    ) -> Result<Option<(LogIndex, Sessions)>, StorageFailure> {
        Ok(take_appendix(Self::take(bytes)?.1)?.0)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), StorageFailure> {
        let (record, rest) = decode(bytes)?;
        let (lineage, rest) = take_appendix(rest)?;
        let (extension, rest) = take_appendix(rest)?;
        Ok((Self { lineage, extension, ..record }, rest))
    }

    /// Whether its log may have envelopes from here on.
    pub(super) fn is_managed(&self) -> bool {
        self.extension.machine_version.is_some() || has_agreement(&self.membership, AGREEMENT)
    }

    /// Whether release 0.1.3 has stored these bytes of this record, although the shard is managed.
    pub(super) fn has_skipped_commands(&self, stored: &[u8]) -> bool {
        stored.get(MAGIC.len()) == Some(&VERSION) && self.is_managed()
    }

    fn versioned(&self, mut value: Vec<u8>) -> Vec<u8> {
        value[MAGIC.len()] = if self.is_managed() { MANAGED_VERSION } else { VERSION };
        value
    }

    /// Whether another shard has replaced this one.
    pub(super) const fn is_replaced(&self) -> bool {
        self.extension.replaced_by.is_some()
    }

    /// The keys whose data it has.
    pub(super) fn held(&self) -> Option<&KeyRange> {
        (self.stage == Stage::Holding).then_some(&self.shard.keys)
    }

    pub(super) fn stored(&self, applied: LogIndex) -> StoredShard {
        let record = self.versioned(encode_extended(self, &self.lineage, &self.extension));
        StoredShard { applied, record }
    }

    /// The same with the sessions after an entry, if the shard has any.
    pub(super) fn stored_with(
        &self,
        applied: LogIndex,
        sessions: Option<(LogIndex, &Sessions)>,
    ) -> StoredShard {
        let mut stored = self.stored(applied);
        if self.extension.machine_version.is_some() {
            stored.record.extend(encode(&sessions));
        }
        stored
    }

    /// The history of the child or the source that it waits for. Release 0.1.3 has not stored that of a source.
    pub(super) fn partner_history(&self) -> Option<u64> {
        let Shard { history, since, ref change, .. } = self.shard;
        match change.as_ref()? {
            Change::Splitting(_) => Some(child_history(HistoryId(history?), since.index).0),
            Change::Merging { .. } | Change::Aborting(_) => self.lineage.source,
            Change::Frozen(_) | Change::Moving(_) => None,
        }
    }

    pub(super) fn fact(&self) -> Fact {
        Fact { partner: self.partner_history(), ..Fact::of(&self.shard) }
    }
}

impl Fact {
    pub(super) fn of(shard: &Shard) -> Self {
        Self { shard: shard.clone(), applied: shard.version, partner: None, is_of_follower: false }
    }
}

impl ShardNote {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Self::Tell(fact) = self else { return encode(self) };
        encode_with_appendix(self, &(fact.partner, fact.is_of_follower))
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut note, appendix) = decode_with_appendix(bytes).ok()?;
        if let Self::Tell(fact) = &mut note {
            (fact.partner, fact.is_of_follower) = appendix;
        }
        Some(note)
    }
}

impl Captured {
    pub(super) fn new(
        header: &Header,
        record: &Record,
        sessions: Option<&Sessions>,
        data: Box<dyn SnapshotSource>,
    ) -> Self {
        let mut extension = Extension { replaced_by: None, ..record.extension.clone() };
        if extension.awaits_epoch {
            // Founders compare their first states, and may have heard of different lost shards.
            extension.replaced = Arc::default();
        }
        let members = encode_extended(&record.membership, &record.lineage, &extension);
        let sessions = sessions.filter(|_| extension.machine_version.is_some()).map(encode);
        Self::of_parts(
            [record.versioned(encode(header)), members].into_iter().chain(sessions),
            data,
        )
    }

    /// The header of a snapshot, and that snapshot from its beginning.
    pub(super) fn peek(
        mut data: Box<dyn SnapshotSource>,
    ) -> Result<(Header, Self), StorageFailure> {
        let part = read_part(&mut *data, PART_BYTES_MAX)?;
        Ok((decode(&part)?.0, Self::of_parts([part], data)))
    }

    fn of_parts(all: impl IntoIterator<Item = Vec<u8>>, data: Box<dyn SnapshotSource>) -> Self {
        let mut parts = Vec::new();
        for part in all {
            let length = u32::try_from(part.len()).expect("all parts are bounded");
            parts.extend(length.to_le_bytes().into_iter().chain(part));
        }
        Self { parts: parts.into(), data }
    }
}

impl SnapshotSource for Captured {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        read_after_prefix(&mut self.parts, &mut *self.data, buffer)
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
    let body = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first);
    let body = body.filter(|it| [VERSION, MANAGED_VERSION].contains(it.0)).map(|it| it.1);
    body.and_then(|body| postcard::take_from_bytes(body).ok()).ok_or_else(|| {
        StorageFailure::of("the bytes are not in this release's format of shards: upgrade this host if others run a later release")
    })
}

/// Reads the header of a snapshot.
pub(super) fn read_header(source: &mut dyn SnapshotSource) -> Result<Header, StorageFailure> {
    Ok(decode(&read_part(source, PART_BYTES_MAX)?)?.0)
}

/// Reads the parts after the header.
pub(super) fn read_contents(source: &mut dyn SnapshotSource) -> Result<Contents, StorageFailure> {
    let part = read_part(source, PART_BYTES_MAX)?;
    let (membership, rest) = decode(&part)?;
    let (lineage, rest) = take_appendix(rest)?;
    let (extension, _) = take_appendix::<Extension>(rest)?;
    let sessions = match extension.machine_version {
        Some(_) => decode(&read_part(source, SESSIONS_BYTES_MAX)?)?.0,
        None => Sessions::default(),
    };
    Ok(Contents { membership, lineage, extension, sessions })
}

fn encode_extended(value: &impl Serialize, lineage: &Lineage, extension: &Extension) -> Vec<u8> {
    if *extension == Extension::default() {
        return encode_with_appendix(value, lineage);
    }
    [encode(value), encode(lineage), encode(extension)].concat()
}

/// Release 0.1.3 ignores the bytes after a value. An appendix that states nothing is left out.
fn encode_with_appendix<A>(value: &impl Serialize, appendix: &A) -> Vec<u8>
where
    A: Serialize + Default + PartialEq,
{
    let appendix = (*appendix != A::default()).then(|| encode(appendix));
    [encode(value), appendix.unwrap_or_default()].concat()
}

fn decode_with_appendix<T: DeserializeOwned, A: DeserializeOwned + Default>(
    bytes: &[u8],
) -> Result<(T, A), StorageFailure> {
    let (value, rest) = decode(bytes)?;
    Ok((value, take_appendix(rest)?.0))
}

fn take_appendix<A: DeserializeOwned + Default>(
    bytes: &[u8],
) -> Result<(A, &[u8]), StorageFailure> {
    if bytes.is_empty() { Ok((A::default(), bytes)) } else { decode(bytes) }
}

fn read_part(source: &mut dyn SnapshotSource, bytes_max: u32) -> Result<Vec<u8>, StorageFailure> {
    let (mut reader, mut length, mut part) = (SourceReader(source), [0; 4], Vec::new());
    reader.read_exact(&mut length).map_err(StorageFailure::of)?;
    let length = u32::from_le_bytes(length).min(bytes_max);
    reader.take(length.into()).read_to_end(&mut part).map_err(StorageFailure::of)?;
    Ok(part)
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, NodeId};

    use super::*;

    /// Release 0.1.3 reads only version 1, and keeps the membership's agreement if it stores the record.
    #[test]
    fn record_of_a_managed_shard_has_a_version_of_its_own() {
        let mut agreed = raft_core::Record::default();
        agreed.set(&format!("supports.{AGREEMENT}"), "1@2").unwrap();
        let members = Membership::of_voters([NodeId(1)]).with_record(&agreed);
        let shard = Shard::new(GroupId(1), KeyRange::default(), LogId::FIRST_STATE, &members);
        let record = Record::new(shard, members, Stage::Holding, Incarnation(1));
        let stored = record.stored(LogIndex(2)).record;
        assert_eq!((stored[MAGIC.len()], Record::decode(&stored).unwrap()), (2, record.clone()));
        assert!(
            record.has_skipped_commands(&encode(&record)) && !record.has_skipped_commands(&stored)
        );
    }

    /// `decode` is all that release 0.1.3 calls, for records and for notes.
    #[test]
    fn appendix_follows_the_released_bytes() {
        let (members, keys) = (Membership::of_voters([NodeId(1)]), KeyRange::default());
        let shard = Shard::new(GroupId(1), keys.clone(), LogId::FIRST_STATE, &members);
        let released = Record::new(shard.clone(), members, Stage::Holding, Incarnation(1));
        let merged = MergedShard { epoch: 2, history: 3, start: b"m".into() };
        let record = Record { lineage: Lineage::of(&keys, [], Some(merged)), ..released.clone() };
        let [before, now] = [&released, &record].map(|it| it.stored(LogIndex(1)).record);
        assert_eq!(before, encode(&released));
        assert_eq!(now, [&before, MAGIC, &[1, 1, 2, 3, 1, b'm', 0, 0]].concat());
        assert_eq!([&before, &now].map(|it| Record::decode(it).unwrap()), [released, record]);

        let note = ShardNote::Tell(Box::new(Fact { partner: Some(3), ..Fact::of(&shard) }));
        assert_eq!(note.encode(), [&encode(&note), MAGIC, &[1, 1, 3, 0]].concat());
        let decoded = ShardNote::decode(&note.encode());
        assert!(matches!(decoded, Some(ShardNote::Tell(fact)) if fact.partner == Some(3)));
    }
}
