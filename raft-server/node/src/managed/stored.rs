//! The record as a snapshot and the file `sessions` hold it.

use std::collections::VecDeque;
use std::io::Read;
use std::ops::DerefMut;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StateCheck, StorageFailure};
use raft_core::{ClusterId, LogIndex};

use super::clock::Clock;
use super::envelope::{MARK, joined};
use super::record::Record;
use crate::encoding::decode;
use crate::source_io::{SourceReader, read_after_prefix};
use crate::state_version::readable;

/// The format without a clock, which release 0.1.3 reads, and the format with one.
const FORMAT: u32 = 1;
const FORMAT_WITH_CLOCK: u32 = 2;

/// A record, or a reference to one, with what is stored beside it.
#[derive(Debug, Default)]
pub(crate) struct Stored<R = Record> {
    /// Of the state machine.
    pub(crate) version: u32,
    pub(crate) cluster: Option<ClusterId>,
    /// The latest entries whose commands were not executed.
    pub(crate) skipped: VecDeque<LogIndex>,
    pub(crate) record: R,
    pub(crate) clock: Option<Clock>,
}

/// Some bytes before a captured state.
pub(crate) struct Prefixed<S>(pub(crate) Bytes, pub(crate) S);

impl Stored<&Record> {
    pub(crate) fn encode(&self) -> Bytes {
        let fields = (self.version, self.cluster, &self.skipped, self.record);
        match self.clock {
            Some(clock) => joined(&(FORMAT_WITH_CLOCK, fields, clock), &[]),
            None => joined(&(FORMAT, fields), &[]),
        }
    }
}

impl Stored {
    /// The encoding of a record that has not begun.
    pub(crate) fn empty(version: u32) -> Bytes {
        let Self { cluster, skipped, record, clock, .. } = Self::default();
        Stored { version, cluster, skipped, record: &record, clock }.encode()
    }

    pub(crate) fn decode(bytes: &[u8], version_max: u32) -> Result<Self, StorageFailure> {
        let decoded = if check_format(bytes, version_max)? == FORMAT {
            decode(bytes).map(|(_, fields): (u32, _)| (fields, None))
        } else {
            decode(bytes).map(|(_, fields, clock): (u32, _, _)| (fields, Some(clock)))
        };
        let ((version, cluster, skipped, record), clock) = decoded.map_err(StorageFailure::of)?;
        Ok(Self { version, cluster, skipped, record, clock })
    }

    /// Reads the record of a captured state. A state without one returns the bytes that were read of it.
    pub(crate) fn read(
        source: &mut dyn SnapshotSource,
        version_max: u32,
    ) -> Result<(Option<Self>, Bytes), StorageFailure> {
        let mut read = |length| {
            let mut bytes = Vec::new();
            let read = SourceReader(source).take(length).read_to_end(&mut bytes);
            read.map(|_| Bytes::from(bytes)).map_err(StorageFailure::of)
        };
        let head = read(MARK.len() as u64 + 8)?;
        match split_head(&head) {
            Some((length, _)) => {
                Ok((Some(Self::decode(&read(length)?, version_max)?), Bytes::new()))
            }
            None => Ok((None, head)),
        }
    }
}

impl<S> Prefixed<S> {
    /// A captured state after an encoded record.
    pub(crate) fn by_record(record: &[u8], state: S) -> Self {
        Self(joined(&(MARK, (record.len() as u64).to_be_bytes()), record), state)
    }
}

/// Checks the record of a captured state, or else leaves the state to the check of the machine.
pub(crate) fn state_check(of_machine: Option<StateCheck>, version_max: u32) -> StateCheck {
    Arc::new(move |at, beginning| match split_head(beginning) {
        Some((_, record)) => check_format(record, version_max).map(drop),
        None => of_machine.iter().try_for_each(|check| check(at, beginning)),
    })
}

/// The length of the record that a captured state begins with, and the bytes after that length.
fn split_head(captured: &[u8]) -> Option<(u64, &[u8])> {
    let (length, rest) = captured.strip_prefix(MARK)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*length), rest))
}

/// The format of a record that this program reads.
fn check_format(record: &[u8], version_max: u32) -> Result<u32, StorageFailure> {
    match postcard::take_from_bytes(record) {
        Ok(((format @ (FORMAT | FORMAT_WITH_CLOCK), version), _)) => {
            readable(version, version_max).map(|_| format)
        }
        Ok(_) | Err(_) => Err(StorageFailure::of(
            "the sessions have the format of a later release: upgrade this node",
        )),
    }
}

impl<S: DerefMut<Target: SnapshotSource> + Send> SnapshotSource for Prefixed<S> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        read_after_prefix(&mut self.0, &mut *self.1, buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        Some(self.1.size_estimate()? + self.0.len() as u64)
    }
}
