//! What interrupted receptions have left in the directory.

use std::fs::File;
use std::io;
use std::path::Path;

use raft_core::LogIndex;
use raft_core::ports::{SnapshotError, SnapshotMetadata};

use super::format::{CHUNK_BYTES, CRC_BYTES, FormatError, Header};
use super::{FileKind, Presence, Shared, failed, file_name, files_in, lock};

impl Shared {
    /// Removes what was received of snapshots other than this one, as far as no writer exists for them.
    /// Returns how many bytes of this one a reception can continue after.
    pub(super) fn prepare_reception(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<u64, SnapshotError> {
        let own = file_name(metadata.last, FileKind::Received);
        self.remove_receptions(|name| name != own)?;
        let path = self.path(metadata.last, FileKind::Received);
        let stored = stored_bytes(&path, &Header::of_received(metadata))
            .map_err(|error| failed("reading", &path, error))?;
        if stored.is_none() {
            // Of another snapshot with the same last entry.
            self.remove_receptions(|name| name == own)?;
        }
        Ok(stored.unwrap_or(0).min(metadata.size_bytes))
    }

    /// Removes what was received of snapshots whose last entry has a lower index.
    pub(super) fn remove_receptions_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.remove_receptions(|name| {
            let last = name.split_once('-').and_then(|(last, _)| last.parse().ok());
            last.is_some_and(|last| LogIndex(last) < index)
        })
    }

    /// Removes the receptions with these file names, as far as no writer exists for them.
    pub(super) fn remove_receptions(
        &self,
        is_removed: impl Fn(&str) -> bool,
    ) -> Result<(), SnapshotError> {
        if *lock(&self.presence) != Presence::Present {
            return Ok(());
        }
        let writing = lock(&self.contents).writing.clone();
        let kept: Vec<_> =
            writing.into_iter().map(|last| file_name(last, FileKind::Received)).collect();
        for path in files_in(&self.directory).map_err(|e| failed("reading", &self.directory, e))? {
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
            if FileKind::of(&path) == Some(FileKind::Received)
                && !kept.iter().any(|kept| kept == name)
                && is_removed(name)
            {
                self.remove_file(&path)?;
            }
        }
        Ok(())
    }
}

/// The length of what was received of the snapshot with this header. `None` if there is nothing, or if
/// it is of another one.
fn stored_bytes(path: &Path, header: &Header) -> io::Result<Option<u64>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    match Header::read(&mut file) {
        Ok((found, start)) if found.is_of_same(header) => {
            let bytes = file.metadata()?.len().saturating_sub(start.bytes);
            let in_files = (bytes / CRC_BYTES as u64).saturating_mul(CHUNK_BYTES as u64);
            Ok(Some(if start.has_data { bytes } else { in_files }))
        }
        Ok(_) | Err(FormatError::Damaged(_)) => Ok(None),
        Err(FormatError::Io(error)) => Err(error),
    }
}
