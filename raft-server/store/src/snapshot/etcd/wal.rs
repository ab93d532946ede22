//! Reads the write-ahead log of a stopped member of etcd 3.4 to 3.7.
//!
//! The log is the files `*.wal` of a directory, in the order of their names. A file is a sequence of frames, and may end
//! in zeros. A frame is eight bytes, little-endian, with the length of a [`Record`] in the lower seven; that record;
//! and padding to a multiple of eight. Each record has the CRC-32C of the data of all records up to it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use prost::Message;

use super::database::EtcdMember;
use super::error::EtcdSnapshotError as Error;
use super::roster::MembershipChange;

/// The kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
/// The kind of an entry that adds or removes one member.
pub(super) const MEMBERSHIP_CHANGE: i32 = 1;
/// A write that is interrupted leaves whole sectors of the file as they were: zero.
const SECTOR_BYTES: u64 = 512;
/// The most bytes of a record. A request of etcd has 1.5 MiB unless it is configured otherwise.
const RECORD_BYTES_MAX: u64 = 256 << 20;

/// What the log of a member of etcd holds.
#[derive(Default, Debug)]
pub struct EtcdLog {
    /// The id of the member in etcd.
    pub member_id: u64,
    /// The id of its cluster, which depends on the first members and the cluster token.
    pub cluster_id: u64,
    /// Its term.
    pub term: u64,
    /// Up to here it knew entries to be committed. More may be.
    pub commit: u64,
    /// The term and the index of its last entry or snapshot, by which logs are compared (Raft §5.4.1).
    pub last: (u64, u64),
    /// The entries after the index that [`read`](Self::read) was given, without those that a leader has replaced.
    pub tail: Vec<EtcdEntry>,
    /// Changes with every record.
    pub checksum: u32,
    pub(super) applied: u64,
    /// The index of the first entry or snapshot with the last term.
    term_start: u64,
    /// The index of its latest snapshot.
    pub snapshot_index: u64,
    /// The members that the entries of the first term add, from the first entry on.
    founders: Vec<EtcdMember>,
    /// It has every entry after this index.
    pub(super) whole_after: u64,
    /// The entries that change the members, also those that the database contains.
    pub(super) changes: Vec<EtcdEntry>,
    /// The term and the index of each snapshot that it names.
    pub(super) snapshots: BTreeSet<(u64, u64)>,
}

/// An entry of etcd's log.
#[derive(Clone, PartialEq, Message)]
pub struct EtcdEntry {
    /// Zero for a request; otherwise it changes the members.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// Its term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Its index.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// Empty in the first entry of a leader.
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member_id: u64,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct State {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

impl EtcdLog {
    /// Reads all records, and keeps the entries after `applied`, the last index in the member's database.
    ///
    /// # Errors
    /// When there is no log, or a record is damaged. An incomplete last record is ignored: it was never acknowledged.
    pub fn read(directory: &Path, applied: u64) -> Result<Self, Error> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(directory).map_err(Error::Read)? {
            paths.push(entry.map_err(Error::Read)?.path());
        }
        paths.retain(|path| path.extension().is_some_and(|it| it == "wal") && path.is_file());
        paths.sort();
        let mut log = Self { applied, ..Self::default() };
        paths.iter().try_for_each(|path| log.read_file(path, paths.last() == Some(path)))?;
        if log.member_id == 0 {
            return Err(Error::damaged("it names no member"));
        }
        Ok(log)
    }

    /// The members of the new cluster, if this is what a restore of a snapshot has written and no leader has added to it:
    /// an entry for each member, and a snapshot of these entries.
    #[must_use]
    pub fn restored_members(&self) -> Option<&[EtcdMember]> {
        let count = self.founders.len() as u64;
        let is_restored = count > 0 && self.last == (1, count) && self.snapshot_index == count;
        is_restored.then_some(&self.founders[..])
    }

    /// Whether the database and the tail together have every entry.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let missing = self.last.1.saturating_sub(self.applied);
        self.tail.len() as u64 == missing
    }

    /// Whether it knows an entry to be committed that a log with this last term and index lacks.
    #[must_use]
    pub const fn has_committed_beyond(&self, (term, index): (u64, u64)) -> bool {
        self.commit > index || self.last.0 > term && self.commit >= self.term_start
    }

    fn read_file(&mut self, path: &Path, is_last: bool) -> Result<(), Error> {
        let mut file = BufReader::new(File::open(path).map_err(Error::Read)?);
        let (mut offset, mut frame) = (0, Vec::new());
        loop {
            let mut head = [0; 8];
            match file.read_exact(&mut head) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
                outcome => outcome.map_err(Error::Read)?,
            }
            if head == [0; 8] {
                return Ok(());
            }
            let length = u64::from_le_bytes(head) & (u64::MAX >> 8);
            let padding = if head[7] < 0x80 { 0 } else { u64::from(head[7] & 7) };
            frame.clear();
            if length <= RECORD_BYTES_MAX {
                let mut rest = Read::take(&mut file, length + padding);
                rest.read_to_end(&mut frame).map_err(Error::Read)?;
            }
            let bytes = usize::try_from(length).ok().and_then(|length| frame.get(..length));
            let record = bytes.and_then(|bytes| Record::decode(bytes).ok());
            if record.and_then(|record| self.add(&record)).is_none() {
                if is_last && length <= RECORD_BYTES_MAX && is_torn(&frame, length, offset + 8) {
                    return Ok(());
                }
                let path = path.display();
                return Err(Error::damaged(format!("{path} has no valid record at byte {offset}")));
            }
            offset += 8 + length + padding;
        }
    }

    /// `None` if the record is invalid.
    fn add(&mut self, record: &Record) -> Option<()> {
        // Each file begins with the checksum of the files before it, which etcd may have removed.
        let checksum = if record.kind == CHECKSUM && self.checksum == 0 {
            record.checksum
        } else {
            crc32c::crc32c_append(self.checksum, &record.data)
        };
        if checksum != record.checksum {
            return None;
        }
        self.checksum = checksum;
        let data = &record.data[..];
        match record.kind {
            METADATA => {
                let Metadata { member_id, cluster_id } = Metadata::decode(data).ok()?;
                (self.member_id, self.cluster_id) = (member_id, cluster_id);
            }
            ENTRY => self.add_entry(EtcdEntry::decode(data).ok()?),
            STATE => {
                let State { term, commit } = State::decode(data).ok()?;
                (self.term, self.commit) = (term, commit);
            }
            SNAPSHOT => {
                let Snapshot { index, term } = Snapshot::decode(data).ok()?;
                self.snapshot_index = self.snapshot_index.max(index);
                self.snapshots.insert((term, index));
                // A snapshot from the leader replaces the log.
                if (term, index) > self.last {
                    self.end_at(term, index);
                    self.tail.clear();
                    self.changes.clear();
                    self.whole_after = index;
                }
            }
            CHECKSUM => {}
            _ => return None,
        }
        Some(())
    }

    const fn end_at(&mut self, term: u64, index: u64) {
        if term != self.last.0 {
            self.term_start = index;
        }
        self.last = (term, index);
    }

    /// An entry replaces those from its index on.
    fn add_entry(&mut self, entry: EtcdEntry) {
        let previous = entry.index.saturating_sub(1);
        if !(self.whole_after..=self.last.1).contains(&previous) {
            self.whole_after = previous;
        }
        self.changes.truncate(self.changes.partition_point(|it| it.index < entry.index));
        if entry.kind != 0 {
            self.changes.push(entry.clone());
        }
        self.end_at(entry.term, entry.index);
        if entry.kind == MEMBERSHIP_CHANGE && self.last == (1, self.founders.len() as u64 + 1) {
            let change = MembershipChange::decode(&entry.data[..]).unwrap_or_default();
            self.founders.extend(serde_json::from_slice::<EtcdMember>(&change.context).ok());
        }
        self.tail.truncate(self.tail.partition_point(|it| it.index < entry.index));
        if entry.index > self.applied {
            self.tail.push(entry);
        }
    }
}

/// Whether the write of an invalid record of this length, at this place in its file, was interrupted.
fn is_torn(frame: &[u8], length: u64, offset: u64) -> bool {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let (first, rest) = frame.split_at(frame.len().min(size(SECTOR_BYTES - offset % SECTOR_BYTES)));
    let mut sectors = [first].into_iter().chain(rest.chunks(size(SECTOR_BYTES)));
    frame.len() < size(length) || sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A kind and its data.
    pub(in super::super) type Written = (i64, Vec<u8>);

    pub(in super::super) fn entry(term: u64, index: u64, data: &str) -> Written {
        (ENTRY, EtcdEntry { kind: 0, term, index, data: data.into() }.encode_to_vec())
    }

    pub(in super::super) fn committed(commit: u64) -> Written {
        (STATE, State { term: 2, commit }.encode_to_vec())
    }

    pub(in super::super) fn change(
        index: u64,
        kind: i32,
        member_id: u64,
        context: &str,
    ) -> Written {
        let data = MembershipChange { kind, member_id, context: context.into() }.encode_to_vec();
        (ENTRY, EtcdEntry { kind: MEMBERSHIP_CHANGE, term: 2, index, data }.encode_to_vec())
    }

    pub(in super::super) fn snapshot(term: u64, index: u64) -> Written {
        (SNAPSHOT, Snapshot { index, term }.encode_to_vec())
    }

    /// The file of a cluster of one member, with further records.
    fn file(further: &[Written]) -> Vec<u8> {
        let context = br#"{"id":7,"peerURLs":["http://a:1"],"name":"a"}"#.to_vec();
        let data = MembershipChange { kind: 0, member_id: 7, context }.encode_to_vec();
        let first = [
            snapshot(0, 0),
            (ENTRY, EtcdEntry { kind: MEMBERSHIP_CHANGE, term: 1, index: 1, data }.encode_to_vec()),
        ];
        file_of(&[&first[..], further].concat())
    }

    /// The file of member 7 with these records.
    pub(in super::super) fn file_of(records: &[Written]) -> Vec<u8> {
        let metadata = Metadata { member_id: 7, cluster_id: 9 }.encode_to_vec();
        let first = [(CHECKSUM, Vec::new()), (METADATA, metadata)];
        let (mut checksum, mut bytes) = (0, Vec::new());
        for (kind, data) in first.iter().chain(records).cloned() {
            checksum = crc32c::crc32c_append(checksum, &data);
            let record = Record { kind, checksum, data }.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let mark = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
            bytes.extend((record.len() as u64 | mark).to_le_bytes());
            bytes.extend(record);
            bytes.resize(bytes.len() + padding, 0);
        }
        bytes
    }

    fn read(bytes: &[u8], applied: u64) -> Result<EtcdLog, Error> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("0-0.wal"), bytes).unwrap();
        fs::write(directory.path().join("0.tmp"), "not a part of the log").unwrap();
        EtcdLog::read(directory.path(), applied)
    }

    #[test]
    fn log_is_that_of_a_restore_until_a_leader_adds_to_it() {
        let restored = read(&[file(&[snapshot(1, 1)]), vec![0; 100]].concat(), 1).unwrap();
        assert_eq!((restored.member_id, restored.cluster_id), (7, 9));
        assert_eq!(restored.restored_members().unwrap()[0].peer_urls, ["http://a:1"]);
        for further in [&[][..], &[snapshot(1, 1), entry(2, 2, "")][..]] {
            assert_eq!(read(&file(further), 1).unwrap().restored_members(), None);
        }
    }

    #[test]
    fn tail_has_the_entries_after_the_database_unless_a_snapshot_has_replaced_them() {
        let replaced = [entry(2, 2, "a"), entry(2, 3, "b"), entry(2, 4, "c"), entry(3, 3, "")];
        let log = read(&file(&replaced), 1).unwrap();
        assert_eq!((log.last, log.tail.len(), log.is_complete()), ((3, 3), 2, true));
        let installed = file(&[&replaced[..3], &[snapshot(3, 3)][..]].concat());
        assert!(!read(&installed, 1).unwrap().is_complete());
        assert!(read(&installed, 3).is_ok_and(|log| log.is_complete() && log.tail.is_empty()));
    }

    #[test]
    fn only_committed_entries_count_as_missing_from_another_log() {
        let is_beyond = |commit, other| {
            let state = (STATE, State { term: 3, commit }.encode_to_vec());
            let records = [entry(2, 2, "a"), entry(3, 3, ""), entry(3, 4, "b"), state];
            read(&file(&records), 1).unwrap().has_committed_beyond(other)
        };
        assert!(is_beyond(4, (3, 3)) && is_beyond(3, (2, 9)));
        assert!(!is_beyond(3, (3, 3)) && !is_beyond(2, (2, 2)));
    }

    #[test]
    fn members_before_a_change_count_until_it_is_committed() {
        let records = [
            change(2, 3, 8, r#"{"id":8,"peerURLs":["http://b:1"],"isLearner":true}"#),
            change(3, 0, 8, r#"{"id":8,"peerURLs":null,"isPromote":true}"#),
            committed(3),
            change(4, 1, 8, ""),
        ];
        let voters = |count: usize| -> Vec<usize> {
            let all = read(&file(&records[..count]), 0).unwrap().memberships(&[]);
            all.iter().map(|members| members.iter().filter(|it| !it.is_learner).count()).collect()
        };
        assert_eq!([1, 2, 3, 4].map(voters), [vec![1, 1], vec![2, 1], vec![2], vec![1, 2]]);
    }

    #[test]
    fn incomplete_last_request_is_ignored_and_a_changed_one_is_an_error() {
        let long = file(&[entry(2, 2, &"v".repeat(2000))]);
        assert_eq!(read(&[&long[..1024], &[0; 4096][..]].concat(), 0).unwrap().last, (1, 1));
        let bytes = file(&[entry(2, 2, "request")]);
        let at = bytes.windows(7).position(|it| it == b"request").unwrap();
        assert_eq!(read(&bytes[..at], 0).unwrap().last, (1, 1));
        for place in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[place] ^= 0xff;
            assert!(read(&changed, 0).is_err() || !(at..at + 7).contains(&place));
        }
    }
}
