//! What a witness has in place of a state: a marker in its snapshot store.
//!
//! The log alone cannot tell the kind of a node. That of a joining node is empty, or names an earlier member with its id.

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotError, SnapshotSource, SnapshotStore, StateMachine,
    StorageFailure,
};
use raft_core::{Identity, LogId, LogIndex, Membership, Recovered, Term};

/// The id of an empty snapshot. No log has this entry, so no release restores it.
pub(crate) const MARKER: LogId = LogId::new(Term(0), LogIndex((1 << 53) - 1));

const NO_STATE: &str = "this node is a witness, and has no state: use a full member";

/// Whether a [witness](crate::NodeBuilder::witness) has started with this store.
#[must_use]
pub fn is_witness_store(store: &dyn SnapshotStore) -> bool {
    store.list().iter().any(|snapshot| snapshot.last == MARKER)
}

/// Makes this store that of a witness, durably. It blocks.
///
/// # Errors
/// When the disk fails.
pub fn mark_witness_store(store: &dyn SnapshotStore) -> Result<(), SnapshotError> {
    if !is_witness_store(store) {
        store.create(MARKER, (LogIndex::ZERO, Membership::default()))?.finish()?;
    }
    Ok(())
}

/// Whether a log names this node as a witness. `None` unless it pins this incarnation, or has only its founders.
///
/// A learner may be a full member that was added as a witness by mistake: it gets the log when it is removed.
#[must_use]
pub fn is_witness_by_log(log: &Recovered, own: Identity) -> Option<bool> {
    let (index, membership) = log.memberships.iter().rfind(|it| it.1.contains(own.node))?;
    let is_founder = (*index, log.terms.last()) == (log.base.index, log.base);
    membership
        .incarnation(own.node)
        .map_or(is_founder, |pinned| pinned == own.incarnation)
        .then(|| membership.is_witness(own.node) && (is_founder || membership.is_voter(own.node)))
}

/// Takes the place of the state machine. The core gives it no entries, so it only refuses local queries.
pub(crate) struct NoState;

impl StateMachine for NoState {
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

    fn apply(&mut self, _: LogId, _: &Bytes) -> Result<Bytes, ApplyError> {
        Err(StorageFailure::of(NO_STATE).into())
    }

    fn flush(&mut self, _: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Err(StorageFailure::of(NO_STATE).into())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Err(StorageFailure::of(NO_STATE))
    }

    fn restore(&mut self, _: LogId, _: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        Err(StorageFailure::of(NO_STATE))
    }
}
