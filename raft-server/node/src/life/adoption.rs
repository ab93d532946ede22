//! A founder takes the first state of its leader in place of its own.
//!
//! The cores have the same id for both states. So the founder answers appends as a node with an empty log does, until the
//! leader has sent a snapshot.

use raft_core::ports::SnapshotMetadata;
use raft_core::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Body, Identity, LogId, LogIndex, LogSlice,
    Message, NodeId, Rpc,
};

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

/// The response of an empty log to an append, and a heartbeat from which the core learns only who leads.
pub(super) fn reject(own: Identity, message: &Message) -> Option<(Message, Message)> {
    let Body::AppendEntries(append) = message.body() else { return None };
    let (prev_index, round) = (append.prev().index, append.round);
    let outcome =
        AppendOutcome::Rejected { prev_index, last_index: LogIndex::ZERO, hint: LogId::ORIGIN };
    let response = Message {
        from: own.node,
        from_incarnation: own.incarnation,
        to: message.from,
        to_incarnation: Some(message.from_incarnation),
        rpc: Rpc::new(
            message.term(),
            Body::AppendEntriesResponse(AppendEntriesResponse { round, outcome }),
        )
        .ok()?,
        ..*message
    };
    let heartbeat =
        AppendEntries { slice: LogSlice::empty(LogId::FIRST_STATE), commit: LogIndex::ZERO, round };
    let rpc = Rpc::new(message.term(), Body::AppendEntries(heartbeat)).ok()?;
    Some((response, Message { rpc, ..*message }))
}
