//! The table that tells, in the log of a host of many groups, whose record a damaged frame was.
//!
//! The damaged frame itself cannot tell: the damage may have changed the id of its group. The table follows the head of
//! a batch, where a reader that does not know it ignores it.
//!
//! ```text
//! table = (frame bytes: varint, substitute bytes: u8, substitute) *, crc: u32
//! ```
//! The checksum covers the sequence number, the head and the table.

use raft_core::{Entry, Payload};

use crate::frame;
use crate::shared_log::{TERM, push_substitute};

/// Appends the table to the head that begins at `head_from`, if all entries are records of a shared log.
pub(super) fn push_table<'a>(
    bytes: &mut Vec<u8>,
    head_from: usize,
    sequence: u64,
    mut entries: impl Iterator<Item = &'a Entry>,
) {
    let table_from = bytes.len();
    if entries.all(|entry| push_row(bytes, entry).is_some()) && bytes.len() > table_from {
        let crc = checksum(sequence, &bytes[head_from..]);
        bytes.extend_from_slice(&crc);
    } else {
        bytes.truncate(table_from);
    }
}

/// A head with its table, without the checksum; `None` if there is no table, or one of the two is damaged.
pub(super) fn verified(sequence: u64, head: &[u8]) -> Option<&[u8]> {
    let (checked, crc) = head.split_last_chunk()?;
    (checksum(sequence, checked) == *crc).then_some(checked)
}

/// The length of each frame, and its substitute.
pub(super) fn rows(mut table: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    std::iter::from_fn(move || {
        let row;
        (row, table) = postcard::take_from_bytes(table).ok()?;
        Some(row)
    })
}

fn push_row(bytes: &mut Vec<u8>, entry: &Entry) -> Option<()> {
    let Payload::Command(record) = &entry.payload else { return None };
    let lengths = (frame::HEADER_BYTES + record.len(), 0_u8);
    bytes.extend_from_slice(postcard::to_slice(&lengths, &mut [0; 16]).ok()?);
    let from = bytes.len();
    push_substitute(bytes, record)?;
    bytes[from - 1] = u8::try_from(bytes.len() - from).ok()?;
    (entry.term() == TERM).then_some(())
}

fn checksum(sequence: u64, head: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&sequence.to_le_bytes()), head).to_le_bytes()
}
