//! A state machine whose type is chosen at run time.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;

use bytes::Bytes;

use super::state_machine::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
};
use crate::membership::Membership;
use crate::types::{LogId, LogIndex};

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl StateMachine for Box<dyn StateMachine> {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        (**self).applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        (**self).durable_applied()
    }

    fn never_blocks(&self) -> bool {
        (**self).never_blocks()
    }

    fn is_quick(&self) -> bool {
        (**self).is_quick()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        (**self).apply(id, command)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        (**self).apply_membership(id, membership)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        (**self).flush(applied)
    }

    fn staged_bytes(&self) -> u64 {
        (**self).staged_bytes()
    }

    fn replays_to(&self) -> LogIndex {
        (**self).replays_to()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        (**self).query(query)
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        (**self).state_digest()
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        (**self).initial_digest()
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        (**self).defer_digests(sink);
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        (**self).capture()
    }

    fn files_format(&self) -> Option<String> {
        (**self).files_format()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        (**self).capture_files()
    }

    fn state_check(&self) -> Option<StateCheck> {
        (**self).state_check()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        (**self).restore(applied, source)
    }
}
