//! Heartbeats that do not wait behind entries.

use crate::entries::Entries;
use crate::message::{AppendEntries, Body, LogSlice};
use crate::progress::{Progress, ReplicationMode};
use crate::state::NodeState;
use crate::state::first_state::base_for;
use crate::types::{LogId, NodeId, Round};

/// Sends a heartbeat that does not wait behind the entries on their way to this follower: a slow
/// connection delays the other one for longer than an election timeout.
///
/// It may overtake them, because the response to its prev does not depend on them. Its receiver handles it like
/// every other append: one message after the other, in the term that it has then. An implementation that handled
/// heartbeats beside its other messages violated election safety (hashicorp/raft #695).
pub(super) fn send_heartbeat(
    state: &mut NodeState,
    peer: NodeId,
    progress: &Progress,
    round: Round,
) {
    if !state.config().urgent_heartbeats {
        return;
    }
    let (has_entries_in_flight, index) = match &progress.mode {
        ReplicationMode::Replicate { inflights } => (inflights.count() > 0, progress.match_index),
        ReplicationMode::Probe { outstanding } => {
            (outstanding.is_some(), progress.next_index.previous())
        }
        ReplicationMode::Snapshot(_) => (false, base_for(peer, state.log(), &state.memberships)),
    };
    let waits = if state.has_rules_of_format_3 {
        has_entries_in_flight || is_late(state, progress, round)
    } else {
        let is_replicated = matches!(progress.mode, ReplicationMode::Replicate { .. });
        is_replicated && has_entries_in_flight && state.log().term_at(index).is_some()
    };
    if waits {
        // The term of a compacted entry is not known. Every log agrees at its origin.
        let prev = state.log().term_at(index).map_or(LogId::ORIGIN, |term| LogId::new(term, index));
        let slice = LogSlice::of_own_log(prev, Entries::new());
        let commit = state.commit_index();
        state.send_urgent(peer, Body::AppendEntries(AppendEntries { slice, commit, round }));
    }
}

/// Whether a response during a probe may be one to an urgent heartbeat.
pub(super) fn overtakes_probes(state: &NodeState) -> bool {
    state.config().urgent_heartbeats && state.has_rules_of_format_3
}

/// Whether the response to the last heartbeat is missing. That heartbeat may wait behind entries that the progress
/// does not count: of an earlier term, of another group, or from before a snapshot became necessary.
fn is_late(state: &NodeState, progress: &Progress, round: Round) -> bool {
    progress.round_acknowledged.next() < round
        && state.now().since(progress.last_contact) > state.config().heartbeat_interval
}
