//! The sorted content of a snapshot of etcd, read as a captured state.

use std::fmt;

use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_core::{ClusterId, GroupId, LogId};
use raft_server_protocol::commands::Revision;

use super::error::EtcdSnapshotError as Error;
use super::schema::Position;
use super::sorter::Sorted;
use crate::ReadError;
use crate::format::layout::State;
use crate::format::record_keys::{CHANGES, TABLES};
use crate::snapshot::format::{Counts, Header, Section, kind_of};
use crate::snapshot::records::Records;
use crate::snapshot::version_key;
use crate::snapshot::writer::Writer;

/// What a snapshot of etcd contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ImportedSummary {
    /// The entry after which the log of the new cluster begins. It is none of etcd's log.
    pub applied: LogId,
    /// The revision of the store.
    pub revision: Revision,
    /// The oldest revision that can be read; zero if there was no compaction.
    pub compact_revision: Revision,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
    /// The number of roles.
    pub roles: u64,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
}

/// A state for [`KvStateMachine::import`](crate::KvStateMachine::import), in temporary files.
pub struct ImportedState {
    summary: ImportedSummary,
    versions: Sorted,
    /// The changes, and then the tables.
    records: Sorted,
    writer: Writer,
    counts: Counts,
    /// Encoded, and read up to `taken`.
    encoded: Vec<u8>,
    taken: usize,
    has_ended: bool,
}

impl ImportedState {
    pub(super) fn new(summary: ImportedSummary, versions: Sorted, records: Sorted) -> Self {
        let ImportedSummary { applied, revision, compact_revision, keys, .. } = summary;
        let state = State { applied, revision, compact_revision, keys, ..State::default() };
        let header = Header { cluster: ClusterId(0), group: GroupId(0), state, is_upgraded: true };
        let (mut writer, mut encoded) = (Writer::default(), Vec::new());
        writer.header(&header, &mut encoded);
        let counts = Counts::default();
        Self { summary, versions, records, writer, counts, encoded, taken: 0, has_ended: false }
    }

    /// What it contains.
    #[must_use]
    pub const fn summary(&self) -> ImportedSummary {
        self.summary
    }

    fn encode_next(&mut self) -> Result<(), Error> {
        self.encoded.clear();
        self.taken = 0;
        let frame = match (self.versions.peek(), self.records.peek()) {
            (Some(_), _) => self.next_versions()?,
            (None, Some(key)) if key.starts_with(CHANGES[0]) => {
                self.next_records(Section::Changes, CHANGES[0])?
            }
            (None, Some(_)) => self.next_records(Section::Tables, TABLES[0])?,
            (None, None) => {
                self.writer.end(&self.counts, &mut self.encoded);
                self.has_ended = true;
                return Ok(());
            }
        };
        let kind = kind_of(frame.section);
        self.counts[usize::from(kind) - 1] += frame.count;
        self.writer.frame(kind, &frame.bytes, &mut self.encoded);
        Ok(())
    }

    fn next_versions(&mut self) -> Result<Records, Error> {
        let mut frame = Records::new(Section::Versions);
        while !frame.is_full()
            && let Some(version) = ImportedVersion::next(&mut self.versions)?
        {
            if version.is_part(self.summary.compact_revision) {
                frame.append(&version_key::encode(&version.key, version.at), &version.record)?;
            }
        }
        Ok(frame)
    }

    fn next_records(&mut self, section: Section, prefix: &[u8]) -> Result<Records, Error> {
        let mut frame = Records::new(section);
        while !frame.is_full()
            && self.records.peek().is_some_and(|key| key.starts_with(prefix))
            && let Some((key, value)) = self.records.next()?
        {
            frame.append(&key, &value)?;
        }
        Ok(frame)
    }
}

impl SnapshotSource for ImportedState {
    fn size_estimate(&self) -> Option<u64> {
        Some(self.versions.size_bytes() + self.records.size_bytes())
    }

    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        while self.taken == self.encoded.len() && !self.has_ended {
            self.encode_next().map_err(|error| StorageFailure { reason: error.to_string() })?;
        }
        let encoded = &self.encoded[self.taken..];
        let length = encoded.len().min(buffer.len());
        buffer[..length].copy_from_slice(&encoded[..length]);
        self.taken += length;
        Ok(length)
    }
}

impl fmt::Debug for ImportedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImportedState").field("summary", &self.summary).finish_non_exhaustive()
    }
}

/// One change of a key.
pub(super) struct ImportedVersion {
    pub(super) key: Vec<u8>,
    pub(super) at: Revision,
    /// Its place among the changes of that revision.
    pub(super) number: u32,
    /// Empty for a deletion.
    pub(super) record: Vec<u8>,
    /// The revision of the next change of the key, which may be the same one.
    pub(super) superseded: Option<Revision>,
}

impl ImportedVersion {
    /// What versions are sorted by: their keys, and then their positions.
    pub(super) fn order(key: &[u8], position: Position) -> Vec<u8> {
        [&version_key::encode(key, position.revision)[..], &position.number.to_be_bytes()].concat()
    }

    /// Takes the next one of versions that are sorted so.
    pub(super) fn next(versions: &mut Sorted) -> Result<Option<Self>, Error> {
        let split = |order: &[u8]| {
            let (rest, number) = order.split_last_chunk().expect("it ends with the number");
            let (key, at) = version_key::decode(rest)?;
            Ok::<_, ReadError>((key, at, u32::from_be_bytes(*number)))
        };
        let Some((order, record)) = versions.next()? else { return Ok(None) };
        let (key, at, number) = split(&order)?;
        let next = versions.peek().map(split).transpose()?;
        let superseded = next.filter(|(next, ..)| *next == key).map(|(_, at, _)| at);
        Ok(Some(Self { key, at, number, record, superseded }))
    }

    /// Whether a captured state has it. etcd may have versions that its last compaction has yet to remove.
    fn is_part(&self, compact_revision: Revision) -> bool {
        let last_needed = if self.record.is_empty() { Some(self.at) } else { self.superseded };
        self.superseded != Some(self.at) && last_needed.is_none_or(|it| it > compact_revision)
    }
}
