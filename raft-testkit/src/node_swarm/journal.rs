//! The state machine of the runs, unless another one is set: a list of numbers.

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{Identity, LogId, LogIndex};

use super::captured_files;
use super::workload::Workload;

/// Appends numbers to a [`Journal`].
pub(super) struct JournalWorkload {
    /// That of the run.
    pub(super) seed: u64,
}

/// The list at one node, in memory: a restart restores it from a snapshot and from the log.
struct Journal {
    numbers: Vec<u64>,
    files_format: Option<&'static str>,
    has_only_files: bool,
}

pub(super) fn encode(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(super) fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

pub(super) fn encode_all(numbers: &[u64]) -> Bytes {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

pub(super) fn decode_all(bytes: &[u8]) -> Vec<u64> {
    bytes.chunks_exact(size_of::<u64>()).filter_map(decode).collect()
}

pub(super) fn digest(numbers: &[u64]) -> StateDigest {
    let value = numbers.iter().fold(0, |digest: u64, number| digest.rotate_left(7) ^ number);
    StateDigest { version: 1, value }
}

impl Workload for JournalWorkload {
    fn open(&self, identity: Identity) -> Result<Box<dyn StateMachine>, StorageFailure> {
        let files_format = captured_files::files_format(self.seed, identity.node);
        let has_only_files = captured_files::has_only_files(self.seed);
        Ok(Box::new(Journal { numbers: Vec::new(), files_format, has_only_files }))
    }

    fn write(&self, number: u64) -> Bytes {
        encode(number)
    }

    fn read(&self) -> Bytes {
        Bytes::new()
    }

    fn writes_in(&self, output: &Bytes) -> Option<u64> {
        decode(output)
    }

    fn first_state(&self) -> Option<Bytes> {
        Some(Bytes::new())
    }
}

impl StateMachine for Journal {
    raft_core::without! {
        replays_to apply_membership staged_bytes initial_digest defer_digests state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let number = decode(command)
            .ok_or_else(|| ApplyError::Command { reason: "not a number".to_owned() })?;
        self.numbers.push(number);
        Ok(encode(self.numbers.len() as u64))
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _query: &Bytes) -> Result<Bytes, QueryError> {
        Ok(encode(self.numbers.len() as u64))
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        Ok(Some(digest(&self.numbers)))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        if self.has_only_files {
            self.capture_files()
        } else {
            Ok(Box::new(encode_all(&self.numbers)))
        }
    }

    fn files_format(&self) -> Option<String> {
        self.files_format.filter(|_| !self.has_only_files).map(str::to_owned)
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        let format =
            self.files_format.expect("only a state machine with a format is captured as files");
        Ok(Box::new(captured_files::capture(&encode_all(&self.numbers), format)?))
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let captured = captured_files::restore(source, self.files_format)?;
        self.numbers = decode_all(&captured);
        Ok(())
    }
}
