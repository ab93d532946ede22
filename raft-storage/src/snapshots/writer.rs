//! Writing a snapshot file.

use std::fs::{File, OpenOptions};
use std::io::{Seek, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use raft_core::ports::{SnapshotError, SnapshotMetadata, SnapshotWriter};

use super::format::{CHUNK_BYTES, CRC_BYTES, FileStart, Files, Header};
use super::resumption::{self, Interrupted, Progress};
use super::{FileKind, Registration, damaged, failed, file_sets};
use crate::data_directory::shown;
use crate::file_set::listing::{Listing, ListingError};
use crate::file_set::unpacker::{UNSYNCED_BYTES_MAX, Unpacker};
use crate::removals::Removed;

/// Writes a file that is not visible as a snapshot before it is complete.
#[derive(Debug)]
pub(super) struct FileSnapshotWriter {
    file: File,
    /// Dropped after `file`, which would count as a reader.
    removed: Option<Removed>,
    path: PathBuf,
    header: Header,
    start: FileStart,
    data: Data,
    /// Room for a checksum, then the data of the chunk that is not full yet.
    chunk: Vec<u8>,
    /// Data in full chunks and in `chunk`.
    offset: u64,
    /// Of all data up to `offset`.
    checksum: u32,
    unsynced_bytes: u64,
    state: State,
    registration: Registration,
}

/// Where the data goes.
#[derive(Debug)]
enum Data {
    /// It may be a set of files. Its beginning is in memory, and not counted in `offset`.
    Undecided {
        beginning: Vec<u8>,
        /// The directory from which the files of a captured state are linked.
        captured: Option<PathBuf>,
    },
    InChunks,
    InFiles(Unpacker),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Writing,
    /// The file must not be used any more.
    Failed,
    Published,
}

impl FileSnapshotWriter {
    /// Begins a new file. An earlier one of the same name is replaced.
    pub(super) fn create(
        registration: Registration,
        header: Header,
    ) -> Result<Self, SnapshotError> {
        let path = path_of(&registration, &header);
        registration.shared.remove_file(&path)?;
        let (bytes, start) = header.encode();
        let create = || {
            // A backup leaves the directory of the node, which protects the other files.
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true);
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            let mut file = options.open(&path)?;
            file.write_all(&bytes)?;
            Ok(file)
        };
        let file = create().map_err(|error| failed("creating", &path, error))?;
        let mut writer = Self::at(Progress::default(), file, start, registration, header);
        if writer.header.expected.is_some() {
            writer.data = Data::Undecided { beginning: Vec::new(), captured: None };
        }
        Ok(writer)
    }

    /// Continues an interrupted reception of the same snapshot after its last chunk that verifies.
    pub(super) fn resume_or_create(
        registration: Registration,
        header: Header,
    ) -> Result<Self, SnapshotError> {
        let path = path_of(&registration, &header);
        match resumption::interrupted(&path, &header) {
            Ok(Some(Interrupted { file, start, progress, unpacker })) => {
                let mut writer = Self::at(progress, file, start, registration, header);
                writer.data = unpacker.map_or(Data::InChunks, Data::InFiles);
                Ok(writer)
            }
            Ok(None) => Self::create(registration, header),
            Err(error) => Err(failed("reading", &path, error)),
        }
    }

    fn at(
        progress: Progress,
        file: File,
        start: FileStart,
        registration: Registration,
        header: Header,
    ) -> Self {
        let mut chunk = Vec::with_capacity(CRC_BYTES + CHUNK_BYTES);
        chunk.resize(CRC_BYTES, 0);
        Self {
            file,
            removed: None,
            path: path_of(&registration, &header),
            header,
            start,
            data: Data::InChunks,
            chunk,
            offset: progress.chunks * CHUNK_BYTES as u64,
            checksum: progress.checksum,
            unsynced_bytes: 0,
            state: State::Writing,
            registration,
        }
    }

    fn take(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        let end = self.offset().saturating_add(bytes.len() as u64);
        if let Some((size_bytes, _)) = self.header.expected
            && end > size_bytes
        {
            let detail = format!("{end} bytes were received, its sender states {size_bytes}");
            return Err(damaged(&self.path, &detail));
        }
        let Data::Undecided { beginning, .. } = &mut self.data else { return self.append(bytes) };
        beginning.extend_from_slice(bytes);
        match Listing::decode(beginning) {
            Err(ListingError::Incomplete) => Ok(()),
            listing => self.decide(listing.ok()),
        }
    }

    /// Decides where the data goes, unless that is known. What only begins like a set of files goes into the chunks: a
    /// store takes any bytes.
    fn decide(&mut self, listing: Option<Listing>) -> Result<(), SnapshotError> {
        let Data::Undecided { beginning, captured } = &mut self.data else { return Ok(()) };
        let (beginning, captured) = (std::mem::take(beginning), captured.take());
        let expected = self.header.expected;
        let is_whole =
            |listing: &Listing| expected.is_none_or(|(size, _)| size == listing.size_bytes());
        self.data = match listing.filter(is_whole) {
            Some(listing) => {
                let mut unpacker = self.begin_files(listing)?;
                if let Some(captured) = captured {
                    unpacker.link(&captured, |_| true);
                }
                Data::InFiles(unpacker)
            }
            None => Data::InChunks,
        };
        self.append(&beginning)
    }

    /// Replaces the header, which nothing follows yet, by one that names a new directory.
    fn begin_files(&mut self, listing: Listing) -> Result<Unpacker, SnapshotError> {
        let number = self.registration.shared.next_files.fetch_add(1, Ordering::Relaxed);
        let files = Some(Files { number, listing: listing.clone() });
        let bytes;
        (bytes, self.start) = Header { files, ..self.header.clone() }.encode();
        let directory = file_sets::directory_beside(&self.path, number);
        let written = self.file.rewind().and_then(|()| self.file.write_all(&bytes));
        written
            .and_then(|()| Unpacker::create(listing, directory))
            .map_err(|error| failed("writing", &self.path, error))
    }

    fn append(&mut self, mut bytes: &[u8]) -> Result<(), SnapshotError> {
        while !bytes.is_empty() {
            let room = CRC_BYTES + CHUNK_BYTES - self.chunk.len();
            let (next, rest) = bytes.split_at(room.min(bytes.len()));
            self.chunk.extend_from_slice(next);
            self.checksum = crc32c::crc32c_append(self.checksum, next);
            self.offset += next.len() as u64;
            bytes = rest;
            if self.chunk.len() == CRC_BYTES + CHUNK_BYTES {
                self.write_chunk()?;
            }
        }
        Ok(())
    }

    /// Writes the chunk, which is not empty.
    fn write_chunk(&mut self) -> Result<(), SnapshotError> {
        let number = (self.offset - 1) / CHUNK_BYTES as u64;
        let crc = self.start.chunk_checksum(number, &self.chunk[CRC_BYTES..]);
        self.chunk[..CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
        if let Data::InFiles(unpacker) = &mut self.data {
            unpacker
                .write(&self.chunk[CRC_BYTES..])
                .map_err(|e| failed("writing", &self.path, e))?;
            self.chunk.truncate(CRC_BYTES);
        }
        self.file.write_all(&self.chunk).map_err(|e| failed("writing", &self.path, e))?;
        self.unsynced_bytes += self.chunk.len() as u64;
        self.chunk.truncate(CRC_BYTES);
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data().map_err(|error| failed("syncing", &self.path, error))?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    fn complete(&mut self) -> Result<SnapshotMetadata, SnapshotError> {
        self.decide(None)?;
        let found = (self.offset, self.checksum);
        if let Some(expected) = self.header.expected
            && found != expected
        {
            let detail = format!(
                "{} bytes with checksum {:08x} were received, its sender states {} bytes with \
                 checksum {:08x}",
                found.0, found.1, expected.0, expected.1
            );
            return Err(damaged(&self.path, &detail));
        }
        if self.chunk.len() > CRC_BYTES {
            self.write_chunk()?;
        }
        if let Data::InFiles(unpacker) = &self.data {
            unpacker.finish().map_err(|error| failed("completing", &self.path, error))?;
        }
        let trailer = self.start.trailer(self.offset, self.checksum);
        let written = self.file.write_all(&trailer).and_then(|()| self.file.sync_all());
        written.map_err(|error| failed("completing", &self.path, error))?;
        let metadata = SnapshotMetadata {
            last: self.header.last,
            membership: self.header.membership.clone(),
            size_bytes: self.offset,
            checksum: self.checksum,
        };
        self.registration.shared.publish(&self.path, &metadata)?;
        Ok(metadata)
    }

    fn check_usable(&self) -> Result<(), SnapshotError> {
        match self.state {
            State::Writing => Ok(()),
            State::Failed | State::Published => Err(SnapshotError::Invalid(
                "the writer of a snapshot is used after an error".to_owned(),
            )),
        }
    }
}

impl SnapshotWriter for FileSnapshotWriter {
    fn offset(&self) -> u64 {
        match &self.data {
            Data::Undecided { beginning, .. } => beginning.len() as u64,
            Data::InChunks | Data::InFiles(_) => self.offset,
        }
    }

    fn link_from(&mut self, directory: &str) {
        // A reception may be resumed, and then writes into its files.
        if self.offset() == 0 && self.header.expected.is_none() {
            self.data = Data::Undecided { beginning: Vec::new(), captured: Some(directory.into()) };
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.check_usable()?;
        // A failed write may have written a part, so that the file no longer ends at `offset`.
        self.take(bytes).inspect_err(|_| self.state = State::Failed)
    }

    fn finish(mut self: Box<Self>) -> Result<SnapshotMetadata, SnapshotError> {
        self.check_usable()?;
        let outcome = self.complete();
        self.state = if outcome.is_ok() { State::Published } else { State::Failed };
        outcome
    }
}

impl Drop for FileSnapshotWriter {
    fn drop(&mut self) {
        let is_resumable = self.header.expected.is_some();
        let keeps_file = match self.state {
            State::Writing => is_resumable,
            State::Failed => false,
            State::Published => true,
        };
        // If this fails, the file is removed when the store is opened or receives a snapshot.
        if !keeps_file {
            self.removed = self.registration.shared.remove_file(&self.path).unwrap_or_else(|error| {
                tracing::debug!(path = %shown(&self.path).display(), %error, "cannot remove a snapshot");
                None
            });
        }
    }
}

fn path_of(registration: &Registration, header: &Header) -> PathBuf {
    let kind = if header.expected.is_some() { FileKind::Received } else { FileKind::Draft };
    registration.shared.path(header.last, kind)
}
