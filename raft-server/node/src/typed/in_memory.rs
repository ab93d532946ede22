//! A typed state machine whose state is a value in memory.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::machine::TypedMachine;
use crate::digest::{of_unordered_bytes, of_value};
use crate::encoding::{decode, encode};
use crate::managed::context::check_unmanaged;
use crate::panic_message::panic_message;
use crate::state_version::readable;

/// Makes a [`StateMachine`] of a [`TypedMachine`]. Every node passes the same initial state at every start;
/// the latest snapshot and the log restore the rest. Members that begin with different states
/// [report that](crate::NodeHandle::divergences), unless their encodings differ only in the order of the bytes.
///
/// A snapshot is the version and the encoded state. The state is encoded and checked, which takes memory for two further
/// copies of it. No command is applied meanwhile, unless the machine makes a [quick copy](TypedMachine::quick_copy).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InMemory<M>(pub M);

/// A copy of a state that is encoded at the first read, on the thread of the reader.
struct EncodedLater<M> {
    state: Option<M>,
    encoded: Result<Bytes, StorageFailure>,
}

impl<M: TypedMachine + Serialize + DeserializeOwned> StateMachine for InMemory<M> {
    raft_core::without! { replays_to staged_bytes defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        check_unmanaged(M::HAS_CONTEXT).map(|()| LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.0.execute_encoded(command)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.0.apply_membership(id, &membership.clone().without_record());
        Ok(())
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn never_blocks(&self) -> bool {
        M::NEVER_BLOCKS
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.0.answer_encoded(query)
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let of_value =
            || Some(StateDigest { version: !M::STATE_VERSION, value: of_value(&self.0)? });
        Ok(self.0.state_digest().or_else(of_value))
    }

    /// Without a digest of the machine, one of the encoded state that ignores the order of its bytes: a hash map
    /// has another order at each node.
    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let of_bytes = || {
            // The versions of a machine's own digests count up from zero.
            Some(StateDigest {
                version: !M::STATE_VERSION,
                value: of_unordered_bytes(&encode(&self.0).ok()?),
            })
        };
        Ok(self.0.state_digest().or_else(of_bytes))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(match self.0.quick_copy() {
            Some(copy) => Box::new(EncodedLater { state: Some(copy), encoded: Ok(Bytes::new()) }),
            None => Box::new(captured(&self.0)?),
        })
    }

    fn state_check(&self) -> Option<StateCheck> {
        Some(version_check::<M>())
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.0 = state_in(&source.read_to_end(usize::MAX)?)?;
        Ok(())
    }
}

impl<M: TypedMachine + Serialize + DeserializeOwned> SnapshotSource for EncodedLater<M> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        if let Some(state) = self.state.take() {
            // The copy is not the state that commands change, so the node can go on.
            self.encoded =
                catch_unwind(AssertUnwindSafe(|| captured(&state))).unwrap_or_else(|panic| {
                    let message = panic_message(&*panic);
                    Err(StorageFailure::of(format!("encoding the state has panicked: {message}")))
                });
        }
        self.encoded.as_mut().map_err(|failure| failure.clone())?.read(buffer)
    }
}

fn captured<M: TypedMachine + Serialize + DeserializeOwned>(
    state: &M,
) -> Result<Bytes, StorageFailure> {
    let captured = encode(&(M::STATE_VERSION, state)).map_err(StorageFailure::of)?;
    // The snapshot replaces the log. Some types are encoded without an error, and cannot be decoded.
    state_in::<M>(&captured)?;
    Ok(captured)
}

pub(super) fn version_check<M: TypedMachine>() -> StateCheck {
    Arc::new(|_, beginning| split_version::<M>(beginning).map(drop))
}

pub(super) fn state_in<M: TypedMachine + DeserializeOwned>(
    captured: &[u8],
) -> Result<M, StorageFailure> {
    let (version, state) = split_version::<M>(captured)?;
    if version == M::STATE_VERSION {
        return decode(state).map_err(StorageFailure::of);
    }
    M::migrate(version, state).ok_or_else(|| {
        StorageFailure::of(format!(
            "`TypedMachine::migrate` cannot read a state of version {version}"
        ))
    })
}

/// The version of a captured state, unless a later program has written it, and the bytes after it.
pub(super) fn split_version<M: TypedMachine>(
    captured: &[u8],
) -> Result<(u32, &[u8]), StorageFailure> {
    let (version, state) = postcard::take_from_bytes(captured)
        .map_err(|error| StorageFailure::of(error.to_string()))?;
    Ok((readable(version, M::STATE_VERSION)?, state))
}
