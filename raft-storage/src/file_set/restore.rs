//! Puts the files of a captured state into a directory.

use std::path::Path;
use std::{fs, io};

use raft_core::ports::{SnapshotSource, StorageFailure};

use super::listing::{Listing, ListingError};
use super::unpacker::Unpacker;
use crate::data_directory::shown;

/// Bytes that are read from the source at a time.
const READ_BYTES: usize = 256 << 10;

/// Creates a directory with the files of a captured state, and returns its label. On return the files, the
/// directory and its name are durable; the state machine then switches to them in one atomic step.
///
/// Immutable files are linked if the source has them on the same file system. The source is read to its end in
/// any case, because that verifies them.
///
/// # Errors
/// When the directory exists, the source or the disk fails, or the source is no file set that this release can
/// read. What was created is removed then.
pub fn restore(
    source: &mut dyn SnapshotSource,
    directory: &Path,
) -> Result<Vec<u8>, StorageFailure> {
    let mut buffer = vec![0; READ_BYTES];
    let mut beginning = Vec::new();
    let listing = loop {
        let length = source.read(&mut buffer)?;
        beginning.extend_from_slice(&buffer[..length]);
        match Listing::decode(&beginning) {
            Err(ListingError::Incomplete) if length > 0 => {}
            decoded => break decoded?,
        }
    };
    let label = listing.label().to_vec();
    let mut unpacker = Unpacker::create(listing, directory.to_owned()).map_err(failed)?;
    if let Some(from) = source.files_directory() {
        unpacker.link(Path::new(from), |file| file.is_immutable);
    }
    let mut unpack = || {
        unpacker.write(&beginning).map_err(failed)?;
        loop {
            match source.read(&mut buffer)? {
                0 => return unpacker.finish().map_err(failed),
                length => unpacker.write(&buffer[..length]).map_err(failed)?,
            }
        }
    };
    unpack().map(|()| label).inspect_err(|_| {
        if let Err(error) = fs::remove_dir_all(directory) {
            tracing::warn!(path = %shown(directory).display(), %error, "restored files cannot be removed");
        }
    })
}

fn failed(error: io::Error) -> StorageFailure {
    StorageFailure { reason: format!("restoring a set of files failed: {error}") }
}
