//! The state machine.

use std::collections::HashMap;

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};

const KEYS: u64 = 1_000;
const KEY_BYTES: usize = 8;
const VALUE_BYTES: usize = 100;
const COMMAND_BYTES: usize = KEY_BYTES + VALUE_BYTES;
const STATE_BYTES_MAX: usize = 1 << 20;

type Key = [u8; KEY_BYTES];
type Value = [u8; VALUE_BYTES];

/// A map in memory. A command is a key and a value, a query is a key, and a snapshot is a sequence of commands.
#[derive(Default)]
pub(super) struct Map(HashMap<Key, Value>);

/// A command for a random key.
pub(super) fn random_command() -> Bytes {
    let mut command = vec![0; COMMAND_BYTES];
    let (key, value) = command.split_at_mut(KEY_BYTES);
    key.copy_from_slice(&fastrand::u64(..KEYS).to_be_bytes());
    fastrand::fill(value);
    command.into()
}

impl StateMachine for Map {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let invalid = || ApplyError::Command { reason: "not a key and a value".into() };
        let (key, value) = parse(command).ok_or_else(invalid)?;
        self.0.insert(key, value);
        Ok(Bytes::new())
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, key: &Bytes) -> Result<Bytes, QueryError> {
        Ok(self.0.get(&key[..]).map(|value| Bytes::copy_from_slice(value)).unwrap_or_default())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        let mut state = Vec::with_capacity(self.0.len() * COMMAND_BYTES);
        for (key, value) in &self.0 {
            state.extend_from_slice(key);
            state.extend_from_slice(value);
        }
        Ok(Box::new(Bytes::from(state)))
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let state = source.read_to_end(STATE_BYTES_MAX)?;
        let map: Option<_> = state.chunks(COMMAND_BYTES).map(parse).collect();
        self.0 = map.ok_or_else(|| StorageFailure::of("the snapshot ends within a value"))?;
        Ok(())
    }
}

fn parse(command: &[u8]) -> Option<(Key, Value)> {
    let (key, value) = command.split_first_chunk()?;
    Some((*key, value.try_into().ok()?))
}
