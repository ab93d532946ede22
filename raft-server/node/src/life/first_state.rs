//! The first state of a founder, and that of a leader for which it waits.

use raft_core::ports::SnapshotMetadata;
use raft_core::{LogId, NodeId};

/// The state that is awaited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Adoption {
    pub(super) leader: NodeId,
    pub(super) first_state: u64,
}

/// Identifies the bytes of the first state among these snapshots.
pub(super) fn first_state_in(snapshots: &[SnapshotMetadata]) -> Option<u64> {
    let first = snapshots.iter().find(|snapshot| snapshot.last == LogId::FIRST_STATE)?;
    Some(first.size_bytes << 32 | u64::from(first.checksum))
}
