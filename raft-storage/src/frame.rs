//! The frame of an entry: its bytes on disk, with a checksum.

use bytes::Bytes;
use raft_core::ports::StoreError;
use raft_core::{Entry, LogId, LogIndex, Membership, Payload, Term};

use crate::error::DAMAGE_ADVICE;

/// Checksum, payload length, term, kind.
pub(crate) const HEADER_BYTES: usize = 17;

const KIND_EMPTY: u8 = 0;
const KIND_COMMAND: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// Appends the frame of an entry.
#[cfg(feature = "rocksdb")]
pub(crate) fn push(bytes: &mut Vec<u8>, entry: &Entry) -> Result<(), StoreError> {
    let command = push_without_command(bytes, entry)?;
    bytes.extend_from_slice(command);
    Ok(())
}

/// Appends the frame of an entry up to its command. Returns the command, which is the rest of the frame.
pub(crate) fn push_without_command<'e>(
    bytes: &mut Vec<u8>,
    entry: &'e Entry,
) -> Result<&'e [u8], StoreError> {
    let mut rest: &[u8] = &[];
    let start = bytes.len();
    bytes.extend_from_slice(&[0; 8]);
    bytes.extend_from_slice(&entry.term().get().to_le_bytes());
    match &entry.payload {
        Payload::Empty => bytes.push(KIND_EMPTY),
        Payload::Command(command) => {
            bytes.push(KIND_COMMAND);
            rest = command;
        }
        Payload::Membership(membership) => {
            bytes.push(KIND_MEMBERSHIP);
            *bytes = postcard::to_extend(&**membership, std::mem::take(bytes))
                .expect("a membership always serializes into a growing buffer");
        }
    }
    let payload_bytes = bytes.len() - start - HEADER_BYTES + rest.len();
    let payload_bytes = u32::try_from(payload_bytes).map_err(|_| {
        StoreError::Invalid(format!("entry {} has {payload_bytes} bytes", entry.id))
    })?;
    bytes[start + 4..start + 8].copy_from_slice(&payload_bytes.to_le_bytes());
    let crc = crc32c::crc32c_append(checksum(entry.index(), &bytes[start + 4..]), rest);
    bytes[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    Ok(rest)
}

/// The length that the frame at the beginning of `rest` states; `None` if its header is not complete.
pub(crate) fn stated_bytes(rest: &[u8]) -> Option<usize> {
    let header = rest.get(..HEADER_BYTES)?;
    let payload_bytes = u32::from_le_bytes(header[4..8].try_into().ok()?);
    HEADER_BYTES.checked_add(usize::try_from(payload_bytes).ok()?)
}

/// The frame of one entry, not verified yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame<'a> {
    index: LogIndex,
    /// At least a frame header long.
    bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The frame of the entry with this index at the beginning of `rest`; `None` if it is longer.
    pub(crate) fn split_off(index: LogIndex, rest: &'a [u8]) -> Option<Self> {
        Some(Self { index, bytes: rest.get(..stated_bytes(rest)?)? })
    }

    /// The length of the frame.
    pub(crate) const fn len_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The entry's index.
    pub(crate) const fn index(&self) -> LogIndex {
        self.index
    }

    /// Verifies the checksum.
    pub(crate) fn check(self) -> Result<CheckedFrame<'a>, StoreError> {
        let (crc, rest) = self.bytes.split_at(4);
        if checksum(self.index, rest).to_le_bytes() != *crc {
            return Err(damaged(self.index, "its checksum does not match"));
        }
        let mut term = [0; 8];
        term.copy_from_slice(&self.bytes[8..16]);
        let id = LogId::new(Term(u64::from_le_bytes(term)), self.index);
        Ok(CheckedFrame { id, bytes: self.bytes })
    }
}

/// The frame of an entry, with a verified checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedFrame<'a> {
    /// The entry's index and term.
    pub(crate) id: LogId,
    bytes: &'a [u8],
}

impl CheckedFrame<'_> {
    /// The length of the frame.
    #[cfg(feature = "rocksdb")]
    pub(crate) const fn len_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// The entry, its command copied out of the frame.
    pub(crate) fn entry(&self) -> Result<Entry, StoreError> {
        let payload = match self.kind() {
            KIND_EMPTY => Payload::Empty,
            KIND_COMMAND => Payload::Command(Bytes::copy_from_slice(self.payload())),
            KIND_MEMBERSHIP => Payload::Membership(Box::new(self.decode_membership()?)),
            kind => {
                let detail = format!("it is of kind {kind}, which this release does not support");
                return Err(damaged(self.id.index, &detail));
            }
        };
        Ok(Entry { id: self.id, payload })
    }

    /// The configuration, if the entry carries one. Spares the copy of commands.
    pub(crate) fn membership(&self) -> Result<Option<Membership>, StoreError> {
        if self.kind() == KIND_MEMBERSHIP { self.decode_membership().map(Some) } else { Ok(None) }
    }

    fn decode_membership(&self) -> Result<Membership, StoreError> {
        postcard::from_bytes(self.payload())
            .map_err(|error| damaged(self.id.index, &format!("its membership: {error}")))
    }

    const fn kind(&self) -> u8 {
        self.bytes[HEADER_BYTES - 1]
    }

    fn payload(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..]
    }
}

/// Sets the checksum of the frame at the beginning of `rest`, for tests of what a checksum protects.
/// Returns the length of the frame; `None` if it is not complete.
#[cfg(any(test, fuzzing))]
pub(crate) fn seal(index: LogIndex, rest: &mut [u8]) -> Option<usize> {
    let length = Frame::split_off(index, rest)?.len_bytes();
    let crc = checksum(index, &rest[4..length]);
    rest[..4].copy_from_slice(&crc.to_le_bytes());
    Some(length)
}

fn checksum(index: LogIndex, rest: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&index.get().to_le_bytes()), rest)
}

/// An error for an entry that is not what was written.
pub(crate) fn damaged(index: LogIndex, detail: &str) -> StoreError {
    StoreError::Corrupt {
        what: format!("entry {index}"),
        detail: format!("{detail}; {DAMAGE_ADVICE}"),
    }
}
