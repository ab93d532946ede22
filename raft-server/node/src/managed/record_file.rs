//! The record of a state machine on disk, in a file of frames.
//!
//! The first frame is the record at an index, and is durable. The further ones are the outputs of later commands. They
//! are not synced: a start rebuilds the sessions from the log, and only their outputs from these frames.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use bytes::{Buf, Bytes};
use raft_core::LogIndex;
use raft_core::ports::StorageFailure;
use raft_storage::data_directory::{self, HeldDirectory};

const NAME: &str = "sessions";

/// The index of the frame that announces a change of the version.
pub(crate) const CHANGE: LogIndex = LogIndex(u64::MAX);

#[derive(Debug)]
pub(crate) struct RecordFile {
    /// The start of the node reports a failure.
    directory: Result<HeldDirectory, StorageFailure>,
    file: Option<File>,
    /// The index of the record, if the file exists.
    pub(crate) index: Option<LogIndex>,
    /// The size of that record.
    pub(crate) record_bytes: u64,
    /// The outputs that a start has found, until their entries are replayed.
    pub(crate) outputs: BTreeMap<LogIndex, Bytes>,
}

impl RecordFile {
    pub(crate) fn within(directory: &Path) -> Self {
        let directory = data_directory::hold(directory).map_err(StorageFailure::of);
        let directory = directory.inspect(|it| data_directory::make_private(it));
        let (file, index, record_bytes, outputs) = Default::default();
        Self { directory, file, index, record_bytes, outputs }
    }

    pub(crate) fn directory(&self) -> Option<HeldDirectory> {
        self.directory.clone().ok()
    }

    /// Returns the record, if there is one.
    pub(crate) fn read(&mut self) -> Result<Option<Bytes>, StorageFailure> {
        let directory = self.directory.clone()?;
        let path = directory.join(NAME);
        let mut rest = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => Bytes::from(read.map_err(|error| self.failure(error))?),
        };
        let (size, damaged) = (rest.len(), "it is damaged: replace this member");
        let (index, record) = take_frame(&mut rest).ok_or_else(|| self.failure(damaged))?;
        self.outputs = std::iter::from_fn(|| take_frame(&mut rest)).collect();
        let file = File::options().append(true).open(path).map_err(|it| self.failure(it))?;
        file.set_len((size - rest.len()) as u64).map_err(|error| self.failure(error))?;
        // The process may have ended between a rename and its sync.
        File::open(&directory).and_then(|it| it.sync_all()).map_err(|it| self.failure(it))?;
        (self.file, self.index, self.record_bytes) = (Some(file), Some(index), record.len() as u64);
        Ok(Some(record))
    }

    /// Replaces the file, atomically and durably.
    pub(crate) fn replace(&mut self, index: LogIndex, record: &[u8]) -> Result<(), StorageFailure> {
        let directory = self.directory.clone()?;
        let draft = directory.join("sessions.new");
        let written = data_directory::create_file(&draft).and_then(|mut file| {
            file.write_all(&frame(index, record))?;
            file.sync_all()?;
            fs::rename(&draft, directory.join(NAME))?;
            File::open(&directory)?.sync_all().map(|()| file)
        });
        self.file = Some(written.map_err(|error| self.failure(error))?);
        (self.index, self.record_bytes) = (Some(index), record.len() as u64);
        self.outputs = self.outputs.split_off(&index.next());
        Ok(())
    }

    pub(crate) fn append(&mut self, index: LogIndex, output: &[u8]) -> Result<(), StorageFailure> {
        let written = self.file.iter_mut().try_for_each(|it| it.write_all(&frame(index, output)));
        written.map_err(|error| self.failure(error))
    }

    /// Records that the engine may get another version than the record has.
    pub(crate) fn announce_change(&mut self) -> Result<(), StorageFailure> {
        self.append(CHANGE, &[])?;
        self.file.iter().try_for_each(File::sync_data).map_err(|error| self.failure(error))
    }

    fn failure(&self, cause: impl std::fmt::Display) -> StorageFailure {
        let path = self.directory.as_ref().map(|it| it.name().join(NAME)).unwrap_or_default();
        StorageFailure::of(format!("cannot use {}: {cause}", path.display()))
    }
}

fn frame(index: LogIndex, content: &[u8]) -> Vec<u8> {
    let head = [index.get(), content.len() as u64].map(u64::to_be_bytes);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(head.as_flattened()), content);
    [head.as_flattened(), content, &checksum.to_be_bytes()].concat()
}

/// Takes nothing of a frame that is incomplete or damaged.
fn take_frame(bytes: &mut Bytes) -> Option<(LogIndex, Bytes)> {
    let mut rest = bytes.clone();
    let (index, length) = (rest.try_get_u64().ok()?, rest.try_get_u64().ok()?);
    let content = rest.split_to(usize::try_from(length).ok().filter(|it| *it <= rest.len())?);
    let checksum = crc32c::crc32c(&bytes[..bytes.len() - rest.len()]);
    (rest.try_get_u32().ok()? == checksum).then(|| *bytes = rest)?;
    Some((LogIndex(index), content))
}
