//! The version of a typed state machine's captured states.

use raft_core::ports::StorageFailure;

/// The version of a captured state, unless a later program has written it.
pub(crate) fn readable(version: u32, own: u32) -> Result<u32, StorageFailure> {
    if version > own {
        return Err(StorageFailure::of(format!(
            "the state has version {version}, and this program reads up to {own}: upgrade it"
        )));
    }
    Ok(version)
}

/// What a [`DiskMachine`](super::DiskMachine)'s stream begins with, and the label of its files.
pub(crate) type Header = [u8; 12];

/// The kind of the state, and the version of the header and the chunks.
const MAGIC: &[u8; 8] = b"raftdsk1";

pub(crate) fn header(version: u32) -> Header {
    let mut header = Header::default();
    header[..MAGIC.len()].copy_from_slice(MAGIC);
    header[MAGIC.len()..].copy_from_slice(&version.to_le_bytes());
    header
}

/// The [`readable`] version in the header that these bytes begin with.
pub(crate) fn version_in(beginning: &[u8], own: u32) -> Result<u32, StorageFailure> {
    let version = beginning.strip_prefix(MAGIC).and_then(<[u8]>::first_chunk).ok_or_else(|| {
        StorageFailure::of("the state was not captured by a `DiskMachine` of this release")
    })?;
    readable(u32::from_le_bytes(*version), own)
}
