//! The format of a captured state, to the byte.
//!
//! ```text
//! captured state = header, frame *, end
//! header = title, format: u32, cluster: u128, group: u64, state record, crc: u32
//! frame  = kind: u8, length: u32, record *, crc: u32
//! record = key length: u32, value length: u32, key, value
//! end    = 0: u8, length: u32, records of each section: u64 each, crc: u32
//! ```
//!
//! Numbers are big-endian. The state record, the keys and the values are those of
//! [`layout`](crate::format::layout), but the key of a version contains its revision
//! ([`version_key`](super::version_key)), and the value of a deletion is empty. A frame holds records of
//! one section: kind 1 is `versions`, 2 is `sessions`. Format 4 adds 3, the [changes](crate::format::record_keys)
//! from the compact revision on, and 4, the tables. The sections follow in this order,
//! each in the order of its keys. `crc` is the CRC-32C of every byte before it from the title on, without the
//! earlier checksums: a frame that is missing, repeated or at another place is detected as well.
//!
//! Versions that were superseded at the compact revision or before are not part of it, and neither are
//! deletions at those revisions, because nodes remove them at different times. So every node captures
//! the same bytes at the same entry.

use raft_core::{ClusterId, GroupId, Identity};

use crate::format::layout::State;

/// The first bytes of every format.
pub(super) const TITLE: &[u8] = b"raft-kv snapshot\n";
/// The format of an upgraded store.
pub(super) const FORMAT: u32 = 4;
/// The format of every other store, which release 0.1.0 reads.
pub(super) const FIRST_FORMAT: u32 = 3;
/// The kind of the end.
pub(super) const END: u8 = 0;
/// Bytes of records after which a frame ends. Only one larger record makes a larger frame.
pub(super) const FRAME_BYTES: usize = 512 << 10;
/// The most bytes of records in a frame: far more than the largest record that a command can write.
pub(super) const FRAME_BYTES_MAX: usize = 128 << 20;
/// Bytes of the two lengths before a record.
pub(super) const RECORD_HEAD_BYTES: usize = 8;
/// The sections in the order of their frames.
pub(super) const SECTIONS: [Section; 4] =
    [Section::Versions, Section::Sessions, Section::Changes, Section::Tables];

/// What identifies a captured state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(super) cluster: ClusterId,
    pub(super) group: GroupId,
    pub(super) state: State,
    pub(super) is_upgraded: bool,
}

impl Header {
    /// The header of a state of this node. The node itself is not part of it.
    pub(crate) const fn new(identity: &Identity, state: State, is_upgraded: bool) -> Self {
        Self { cluster: identity.cluster, group: identity.group, state, is_upgraded }
    }

    /// The number of sections in its format.
    pub(super) const fn sections(&self) -> usize {
        if self.is_upgraded { SECTIONS.len() } else { 2 }
    }
}

/// The records of one kind, in the order of their frames.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Section {
    Versions,
    Sessions,
    Changes,
    Tables,
}

/// The number of records in each section, in the order of [`SECTIONS`].
pub(super) type Counts = [u64; SECTIONS.len()];

/// The kind of the frames of a section.
pub(super) const fn kind_of(section: Section) -> u8 {
    section as u8 + 1
}

/// The section of a kind, and its place in [`SECTIONS`].
pub(super) fn section_of(kind: u8) -> Option<(usize, Section)> {
    SECTIONS.into_iter().enumerate().find(|(_, section)| kind_of(*section) == kind)
}
