//! Reads the write-ahead log of a stopped member of etcd 3.4 to 3.7.
//!
//! The log is the files `*.wal` of a directory, in the order of their names. A file is a sequence of frames, and may end
//! in zeros. A frame is eight bytes, little-endian, with the length of a [`Record`] in the lower seven; that record;
//! and padding to a multiple of eight. Each record has the CRC-32C of the data of all records up to it.

use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use prost::Message;

use super::database::EtcdMember;
use super::error::EtcdSnapshotError as Error;

/// The kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
/// The kind of an entry that adds or removes one member.
const MEMBERSHIP_CHANGE: i32 = 1;
/// The most bytes of a record. A request of etcd has 1.5 MiB unless it is configured otherwise.
const RECORD_BYTES_MAX: u64 = 256 << 20;

/// What the log of a member of etcd holds.
#[doc(hidden)]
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
    applied: u64,
    snapshot_index: u64,
    /// The members that the entries of the first term add, from the first entry on.
    founders: Vec<EtcdMember>,
}

/// An entry of etcd's log.
#[doc(hidden)]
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

#[derive(Clone, PartialEq, Message)]
struct MembershipChange {
    /// The member, as JSON.
    #[prost(bytes = "vec", tag = "4")]
    context: Vec<u8>,
}

impl EtcdLog {
    /// Reads all records, and keeps the entries after `applied`, the last index in the member's database.
    ///
    /// # Errors
    /// When there is no log, or a record is damaged or incomplete. etcd repairs an incomplete last record at its start.
    pub fn read(directory: &Path, applied: u64) -> Result<Self, Error> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(directory).map_err(Error::Read)? {
            paths.push(entry.map_err(Error::Read)?.path());
        }
        paths.retain(|path| path.extension().is_some_and(|it| it == "wal") && path.is_file());
        paths.sort();
        let mut log = Self { applied, ..Self::default() };
        paths.iter().try_for_each(|path| log.read_file(path))?;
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

    /// Whether the database has the effect of every entry up to this index.
    #[must_use]
    pub fn is_applied_up_to(&self, index: u64) -> bool {
        let needed = self.tail.iter().take_while(|entry| entry.index <= index);
        let without_effect = needed.take_while(|entry| entry.data.is_empty()).count() as u64;
        let has_gap = self.tail.first().is_some_and(|first| first.index - 1 != self.applied);
        self.snapshot_index <= self.applied
            && !has_gap
            && index <= self.applied.saturating_add(without_effect)
    }

    fn read_file(&mut self, path: &Path) -> Result<(), Error> {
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
                let path = path.display();
                return Err(Error::damaged(format!("{path} has no valid record at byte {offset}")));
            }
            offset += 8 + length + padding;
        }
    }

    /// `None` if the record is invalid.
    fn add(&mut self, record: &Record) -> Option<()> {
        // Each file begins with the checksum of the files before it, which etcd may have removed.
        self.checksum = if record.kind == CHECKSUM && self.checksum == 0 {
            record.checksum
        } else {
            crc32c::crc32c_append(self.checksum, &record.data)
        };
        if self.checksum != record.checksum {
            return None;
        }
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
                self.last = self.last.max((term, index));
            }
            CHECKSUM => {}
            _ => return None,
        }
        Some(())
    }

    /// An entry replaces those from its index on.
    fn add_entry(&mut self, entry: EtcdEntry) {
        self.last = (entry.term, entry.index);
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A kind and its data.
    type Written = (i64, Vec<u8>);

    fn entry(term: u64, index: u64, data: &str) -> Written {
        (ENTRY, EtcdEntry { kind: 0, term, index, data: data.into() }.encode_to_vec())
    }

    fn snapshot(term: u64, index: u64) -> Written {
        (SNAPSHOT, Snapshot { index, term }.encode_to_vec())
    }

    /// The file of a cluster of one member, with further records.
    fn file(further: &[Written]) -> Vec<u8> {
        let context = br#"{"id":7,"peerURLs":["http://a:1"],"name":"a"}"#.to_vec();
        let data = MembershipChange { context }.encode_to_vec();
        let first = [
            (CHECKSUM, Vec::new()),
            (METADATA, Metadata { member_id: 7, cluster_id: 9 }.encode_to_vec()),
            snapshot(0, 0),
            (ENTRY, EtcdEntry { kind: MEMBERSHIP_CHANGE, term: 1, index: 1, data }.encode_to_vec()),
        ];
        let (mut checksum, mut bytes) = (0, Vec::new());
        for (kind, data) in first.iter().chain(further).cloned() {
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
    fn database_lacks_the_requests_and_the_snapshots_after_its_index() {
        let replaced = [entry(2, 2, "a"), entry(2, 3, "b"), entry(2, 4, "c"), entry(3, 3, "")];
        let log = |applied| read(&file(&replaced), applied).unwrap();
        assert_eq!(log(1).last, (3, 3));
        assert!(log(1).is_applied_up_to(1) && !log(1).is_applied_up_to(2));
        assert!(log(2).is_applied_up_to(3) && !log(2).is_applied_up_to(4));
        let installed = read(&file(&[snapshot(2, 9)]), 1).unwrap();
        assert!(installed.last == (2, 9) && !installed.is_applied_up_to(1));
    }

    #[test]
    fn changed_or_incomplete_request_is_an_error() {
        let bytes = file(&[entry(2, 2, "request")]);
        let at = bytes.windows(7).position(|it| it == b"request").unwrap();
        assert!(read(&bytes[..at], 0).is_err());
        for place in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[place] ^= 0xff;
            assert!(read(&changed, 0).is_err() || !(at..at + 7).contains(&place));
        }
    }
}
