//! Records: several entries in one value.

use raft_core::ports::StoreError;
use raft_core::{Entry, LogIndex};

use crate::frame::{self, Frame, damaged};

/// Count, and its checksum.
const HEADER_BYTES: usize = 8;
/// A writer keeps at most this much memory between persists.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// Packs contiguous entries into the bytes of one record.
#[derive(Debug, Default)]
pub(super) struct RecordWriter {
    /// The first index in the record; not valid while `count` is zero.
    first: LogIndex,
    count: u32,
    /// Header and frames; the header is filled in at the end.
    bytes: Vec<u8>,
}

impl RecordWriter {
    /// Adds the next entry.
    pub(super) fn push(&mut self, entry: &Entry) -> Result<(), StoreError> {
        if self.count == 0 {
            self.first = entry.index();
            self.bytes.clear();
            self.bytes.resize(HEADER_BYTES, 0);
        }
        self.count += 1;
        frame::push(&mut self.bytes, entry)
    }

    /// Bytes of the record so far.
    pub(super) const fn len_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The first index and the bytes of the record; `None` if no entry was added. Afterwards the
    /// writer is empty and keeps its buffer.
    pub(super) fn finish(&mut self) -> Option<(LogIndex, &[u8])> {
        if self.count == 0 {
            return None;
        }
        self.bytes[..HEADER_BYTES].copy_from_slice(&header(self.first, self.count));
        self.count = 0;
        Some((self.first, &self.bytes))
    }

    /// Frees the memory that a large entry has needed. Call it after [`finish`](Self::finish).
    pub(super) fn release_large_buffer(&mut self) {
        if self.bytes.capacity() > BUFFER_BYTES_MAX {
            *self = Self::default();
        }
    }
}

/// A record with a verified header.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    first: LogIndex,
    count: u32,
    bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// Reads the header of a record that was stored under this index.
    pub(super) fn parse(first: LogIndex, bytes: &'a [u8]) -> Result<Self, StoreError> {
        let damaged = |detail: &str| StoreError::Corrupt {
            what: format!("the record of entry {first} and those after it"),
            detail: detail.to_owned(),
        };
        let Some((stored, _)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Err(damaged("shorter than its header"));
        };
        let [a, b, c, d, ..] = *stored;
        let count = u32::from_le_bytes([a, b, c, d]);
        if *stored != header(first, count) {
            return Err(damaged("the checksum of its header does not match"));
        }
        if count == 0 {
            return Err(damaged("it contains no entry"));
        }
        Ok(Self { first, count, bytes })
    }

    /// The index of the first entry.
    pub(super) const fn first(&self) -> LogIndex {
        self.first
    }

    /// The index of the last entry.
    pub(super) fn last(&self) -> LogIndex {
        (self.first + u64::from(self.count)).previous()
    }

    /// The entries in order, not verified yet.
    pub(super) const fn frames(&self) -> Frames<'a> {
        Frames { record: *self, next: self.first, offset: HEADER_BYTES }
    }

    /// The record with only its entries before `end`; `None` if none are left.
    pub(super) fn head_before(&self, end: LogIndex) -> Result<Option<Vec<u8>>, StoreError> {
        let kept = end.distance_from(self.first).min(u64::from(self.count));
        let Some(kept) = u32::try_from(kept).ok().filter(|&kept| kept > 0) else {
            return Ok(None);
        };
        let mut bytes_kept = HEADER_BYTES;
        for frame in self.frames().take(kept as usize) {
            let frame = frame?;
            frame.check()?;
            bytes_kept += frame.len_bytes();
        }
        let mut head = self.bytes[..bytes_kept].to_vec();
        head[..HEADER_BYTES].copy_from_slice(&header(self.first, kept));
        Ok(Some(head))
    }
}

/// Iterates over the frames of a record by their lengths. The lengths are within the record, but
/// not verified before [`Frame::check`].
#[derive(Debug)]
pub(super) struct Frames<'a> {
    record: Record<'a>,
    next: LogIndex,
    offset: usize,
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<Frame<'a>, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = self.record.bytes.get(self.offset..).unwrap_or_default();
        if self.next > self.record.last() {
            if rest.is_empty() {
                return None;
            }
            self.offset = self.record.bytes.len();
            return Some(Err(damaged(self.record.last(), "bytes follow the end of its record")));
        }
        let frame = Frame::split_off(self.next, rest);
        match &frame {
            Some(frame) => {
                self.next = self.next.next();
                self.offset += frame.len_bytes();
            }
            None => {
                let missing = self.next;
                self.next = self.record.last().next();
                self.offset = self.record.bytes.len();
                return Some(Err(damaged(missing, "its record ends before it is complete")));
            }
        }
        frame.map(Ok)
    }
}

/// Sets the checksums of a record, for tests of what they protect.
#[cfg(any(test, fuzzing))]
pub(super) fn seal(first: LogIndex, bytes: &mut [u8]) {
    let Some((stored, mut rest)) = bytes.split_first_chunk_mut::<HEADER_BYTES>() else { return };
    let [a, b, c, d, ..] = *stored;
    *stored = header(first, u32::from_le_bytes([a, b, c, d]));
    let mut index = first;
    while let Some(length) = frame::seal(index, rest) {
        rest = &mut rest[length..];
        index = index.next();
    }
}

fn header(first: LogIndex, count: u32) -> [u8; HEADER_BYTES] {
    let count = count.to_le_bytes();
    let crc = crc32c::crc32c_append(crc32c::crc32c(&first.get().to_le_bytes()), &count);
    let mut bytes = [0; HEADER_BYTES];
    bytes[..4].copy_from_slice(&count);
    bytes[4..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{LogId, Membership, NodeId, Term};

    use super::*;

    fn id(index: u64) -> LogId {
        LogId::new(Term(3), LogIndex(index))
    }

    fn entries() -> Vec<Entry> {
        let membership = Membership::of_voters([NodeId(1), NodeId(2)]);
        vec![
            Entry::empty(id(7)),
            Entry::command(id(8), Bytes::from_static(b"put a")),
            Entry::membership(id(9), membership),
            Entry::command(id(10), Bytes::new()),
        ]
    }

    fn packed(entries: &[Entry]) -> Vec<u8> {
        let mut writer = RecordWriter::default();
        entries.iter().for_each(|entry| writer.push(entry).unwrap());
        let (first, bytes) = writer.finish().expect("not empty");
        assert_eq!(first, entries[0].index());
        bytes.to_vec()
    }

    fn unpacked(first: u64, bytes: &[u8]) -> Result<Vec<Entry>, StoreError> {
        let record = Record::parse(LogIndex(first), bytes)?;
        record.frames().map(|frame| frame?.check()?.entry()).collect()
    }

    #[test]
    fn entries_of_every_kind_are_recovered() {
        assert_eq!(unpacked(7, &packed(&entries())).unwrap(), entries());
    }

    #[test]
    fn a_flipped_bit_is_found_wherever_it_is() {
        let bytes = packed(&entries());
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(unpacked(7, &damaged).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_record_in_the_wrong_place_or_of_the_wrong_length_is_damaged() {
        let mut bytes = packed(&entries());
        assert!(unpacked(8, &bytes).is_err(), "under another index");
        for len in 0..bytes.len() {
            assert!(unpacked(7, &bytes[..len]).is_err(), "cut to {len} bytes");
        }
        bytes.push(0);
        assert!(unpacked(7, &bytes).is_err(), "a byte too many");
    }

    #[test]
    fn the_head_of_a_record_is_a_record() {
        let bytes = packed(&entries());
        let record = Record::parse(LogIndex(7), &bytes).unwrap();
        assert_eq!(record.last(), LogIndex(10));
        for end in 8..=12 {
            let head = record.head_before(LogIndex(end)).unwrap().expect("entries are left");
            let kept = (end - 7).min(4) as usize;
            assert_eq!(unpacked(7, &head).unwrap(), entries()[..kept], "before {end}");
        }
        assert!(record.head_before(LogIndex(7)).unwrap().is_none());
    }

    #[test]
    fn a_writer_starts_over_after_a_record() {
        let mut writer = RecordWriter::default();
        writer.push(&entries()[0]).unwrap();
        writer.finish().expect("one entry");
        assert!(writer.finish().is_none());
        writer.push(&entries()[1]).unwrap();
        let (first, bytes) = writer.finish().expect("one entry");
        assert_eq!(unpacked(first.get(), bytes).unwrap(), entries()[1..2]);
    }
}
