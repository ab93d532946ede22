//! Heartbeats that do not wait behind entries.

use crate::effect::Effect;
use crate::entries::Entries;
use crate::message::{AppendEntries, Body, LogSlice};
use crate::progress::{Progress, ReplicationMode};
use crate::state::NodeState;
use crate::types::{LogId, NodeId, Round};

/// Sends a heartbeat that does not wait behind the entries in flight to this follower: a slow
/// connection delays the other one for longer than an election timeout.
///
/// It may overtake them, because its prev is an entry that the follower has acknowledged as durable:
/// the follower accepts it without the entries in flight, and neither its commit index nor the
/// progress of the follower advances beyond that entry. Its receiver handles it like every other
/// append: one message after the other, in the term that it has then. An implementation that handled
/// heartbeats beside its other messages violated election safety (hashicorp/raft #695).
pub(super) fn send_heartbeat(
    state: &mut NodeState,
    peer: NodeId,
    progress: &Progress,
    round: Round,
) {
    let waits = match &progress.mode {
        ReplicationMode::Replicate { inflights } => inflights.count() > 0,
        // The response to a heartbeat would end a probe. At most one append is in flight.
        ReplicationMode::Probe { .. } | ReplicationMode::Snapshot(_) => false,
    };
    let index = progress.match_index;
    if state.config().urgent_heartbeats
        && waits
        && let Some(term) = state.log().term_at(index)
    {
        let slice = LogSlice::of_own_log(LogId::new(term, index), Entries::new());
        let commit = state.commit_index();
        let heartbeat = Body::AppendEntries(AppendEntries { slice, commit, round });
        state.effects.push(Effect::SendUrgent(state.message(peer, heartbeat)));
    }
}
