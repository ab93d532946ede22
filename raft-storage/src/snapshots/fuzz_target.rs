//! Any bytes as a snapshot file.

use std::cell::RefCell;
use std::io::{Seek, Write};
use std::path::PathBuf;

use raft_core::ports::{SnapshotReader, SnapshotSource};
use raft_core::{LogId, LogIndex, Term};

use super::Pin;
use super::format::{FileStart, Header, MAGIC, PREFIX_BYTES, TRAILER_BYTES, header_checksum};
use super::reader::FileSnapshotReader;
use crate::samples::membership;

thread_local! {
    /// The file that each input is written to. It has no name.
    static FILE: RefCell<Option<std::fs::File>> = const { RefCell::new(None) };
}

/// The data of a file that is accepted has the size that its metadata states.
pub(crate) fn file(bytes: &[u8]) {
    read(bytes);
    if let Some(sealed) = sealed(bytes) {
        read(&sealed);
    }
}

fn read(bytes: &[u8]) {
    let file = FILE.with_borrow_mut(|file| {
        let file = file.get_or_insert_with(|| tempfile::tempfile().expect("a temporary file"));
        file.set_len(0).expect("truncates");
        file.rewind().expect("rewinds");
        file.write_all(bytes).expect("writes");
        file.rewind().expect("rewinds");
        file.try_clone().expect("a second handle")
    });
    let Ok(mut reader) = FileSnapshotReader::new(file, PathBuf::from("x"), Pin::default()) else {
        return;
    };
    let size_bytes = reader.metadata().size_bytes;
    if let Ok(data) = reader.read_to_end(bytes.len()) {
        assert_eq!(data.len() as u64, size_bytes);
    }
}

/// The file with the right checksums, if it has a header and a trailer. Its data becomes one chunk.
fn sealed(bytes: &[u8]) -> Option<Vec<u8>> {
    let length = u32::from_le_bytes(bytes.get(8..12)?.try_into().ok()?);
    let header_bytes = PREFIX_BYTES + usize::try_from(length).ok()?;
    let payload = bytes.get(PREFIX_BYTES..header_bytes)?;
    let crc = header_checksum(length, payload);
    let start = FileStart { bytes: header_bytes as u64, crc, has_data: true };
    let mut sealed = [&MAGIC[..], &length.to_le_bytes(), &crc.to_le_bytes(), payload].concat();
    let end = bytes.len().checked_sub(TRAILER_BYTES)?;
    let data = bytes.get(header_bytes + 4..end).unwrap_or_default();
    if !data.is_empty() {
        sealed.extend(start.chunk_checksum(0, data).to_le_bytes());
        sealed.extend(data);
    }
    sealed.extend(start.trailer(data.len() as u64, crc32c::crc32c(data)));
    Some(sealed)
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let sample = |data: &[u8], expected| {
        let last = LogId::new(Term(3), LogIndex(70));
        let membership = (LogIndex(9), membership());
        let (mut bytes, _) = Header { last, membership, expected, files: None }.encode();
        bytes.extend([&[0; 4], data, &[0; TRAILER_BYTES]].concat());
        sealed(&bytes).expect("it has a header and a trailer")
    };
    let data = b"the state of a state machine";
    vec![
        sample(b"", None),
        sample(data, None),
        sample(data, Some((data.len() as u64, crc32c::crc32c(data)))),
    ]
}
