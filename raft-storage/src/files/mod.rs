//! The log on disk, in files that are written from front to back and used again.
//!
//! # The data directory
//! | name | content |
//! | --- | --- |
//! | `IDENTITY`, `LOCK` | as for the log in RocksDB; `IDENTITY` also contains the mark |
//! | `SYNCED` | the sequence number of the last synced batch |
//! | `segments/NUMBER` | a segment of the log |
//!
//! # Segments
//! A segment is a file. While batches are small, it grows in steps of zeros, which they overwrite.
//! So most syncs write the new bytes
//! and no metadata of the file system. Once no entry of a segment is part of the log any more, the file is used
//! again, the longest unused one first. A file is created only if none is unused.
//!
//! # Batches
//! A segment contains batches. Numbers are little-endian, and a batch begins at a multiple of 8 bytes:
//! ```text
//! batch = mark: u64, crc: u32, bytes: u32, sequence: u64, head bytes: u32, head, frame *
//! ```
//! The mark is a random number of this log. The checksum covers everything after it, and `bytes` is the
//! length of the batch. The head is in postcard form, the frames are those of the log in RocksDB. Sequence numbers are
//! contiguous, also from one segment to the next. A persist writes one batch with one sync.
//!
//! | head | content |
//! | --- | --- |
//! | `Beginning` | the first batch of each segment: the whole state of the log, without entries |
//! | `Change` | what a persist changes: base, truncation, hard state, broken mark; the entries follow |
//! | `End` | the last batch of a full segment: the next one exists. It has the sequence number that the next segment begins with |
//!
//! # Recovery
//! All batches are read in order. The first one that does not verify is the end of the log if no later
//! one follows it and `SYNCED` does not name it: only the last batch can be incomplete after a crash, because
//! each is synced before the next one is written. Everything else is damage, and the recovery fails, unless the
//! log has no entry in the damaged segment. Without RocksDB's table files
//! and summary, the recovery reads all of the log.
//!
//! In the log of a [host of many groups](crate::shared_log), a damaged frame behind an intact head is replaced by a
//! record that names its group.

mod batch;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod index;
mod log;
mod open;
mod options;
mod read;
mod recover;
mod segment;
mod shared;
mod substitutes;
mod window;

use std::sync::Arc;

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, Persist, Recovered};

use crate::recovery::not_recovered;
use crate::store_directory::check_before_write;
use log::Log;
pub use options::FileLogOptions;
use shared::Shared;

/// A log store in files of its own, without RocksDB: fewer bytes are written, and a sync is quicker. The
/// opening reads the whole log.
///
/// The directory stays locked until the store and all of its readers are dropped.
#[derive(Debug)]
pub struct FileLogStore {
    shared: Arc<Shared>,
    options: FileLogOptions,
    /// `None` until recovered.
    log: Option<Log>,
}

impl LogStore for FileLogStore {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.shared.poison.check()?;
        let (log, recovered) = recover::recover(&self.shared, self.options)?;
        self.log = Some(log);
        Ok(recovered)
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.shared.poison.check()?;
        let log = self.log.as_mut().ok_or_else(not_recovered)?;
        let outcome = check_before_write(&self.shared.directory)
            .and_then(|()| log.persist(&self.shared, changes));
        self.shared.poison.on_error(&self.shared.directory, outcome)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.shared.poison.check()?;
        let log = self.log.as_mut().ok_or_else(not_recovered)?;
        log.compact(&self.shared, up_to)
    }

    fn directory(&self) -> Option<&str> {
        self.shared.directory.to_str()
    }

    fn release_spare_space(&mut self) {
        if let Some(log) = self.log.as_mut().filter(|_| self.shared.poison.check().is_ok()) {
            let outcome = log.release_spare_space(&self.shared);
            // The next call reports it.
            let _ = self.shared.poison.on_error(&self.shared.directory, outcome);
        }
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(read::FileLogReader { shared: Arc::clone(&self.shared) })
    }
}
