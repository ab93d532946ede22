//! A founder takes the first state of its leader in place of its own.
//!
//! The cores have the same id for both states. So the founder answers appends as a node with an empty log does, until the
//! leader has sent a snapshot.

use raft_core::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Body, Identity, LogId, LogIndex, LogSlice,
    Message, NodeId, Rpc,
};

use super::first_state::Adoption;
use super::node_life::{Life, Surroundings};
use crate::history::ReplacedState;

impl Life {
    /// Ends an adoption whose state has arrived, or whose leader is gone. Returns whether the state machine has to be restored to
    /// the first state.
    pub(crate) fn end_adoption(&mut self, around: Surroundings<'_>) -> bool {
        let Some(adoption) = self.adoption else { return false };
        let Some(snapshots) = around.shared.snapshots() else { return false };
        let (core, replacement) = (around.core, &snapshots.replacement);
        let sender = replacement.take_received();
        let has_later_snapshot = core.log_base() != LogId::FIRST_STATE;
        let is_timed_out = core.campaign_deadline().is_some_and(|at| at <= around.now);
        if sender.is_none() && !((has_later_snapshot || is_timed_out) && replacement.cancel()) {
            return false;
        }
        self.adoption = None;
        if sender.is_some() || has_later_snapshot {
            let leader = sender.unwrap_or(adoption.leader);
            self.known.first_state = self.first_state_of(leader).or(Some(adoption.first_state));
            self.replaced_state = Some(ReplacedState { leader, kept_at: replacement.kept_at() });
            self.renew(around);
        }
        sender.is_some() && !has_later_snapshot
    }

    /// An append reaches a founder that has applied only its first state. Returns what its core gets.
    pub(super) fn compare_state(
        &mut self,
        append: Message,
        around: Surroundings<'_>,
    ) -> Option<Message> {
        let snapshots = around.shared.snapshots().filter(|_| append.term() >= around.core.term());
        let Some(snapshots) = snapshots else { return Some(append) };
        let theirs = self.first_state_of(append.from);
        let Some(first_state) =
            theirs.filter(|&theirs| self.known.first_state.is_some_and(|own| own != theirs))
        else {
            self.adoption.take_if(|_| snapshots.replacement.cancel());
            return self.adoption.is_none().then_some(append);
        };
        self.adoption = Some(Adoption { leader: append.from, first_state });
        snapshots.replacement.begin();
        let (response, heartbeat) = reject(around.shared.identity, &append)?;
        around.transport.send(response);
        Some(heartbeat)
    }

    fn first_state_of(&self, peer: NodeId) -> Option<u64> {
        self.gate.get(peer)?.introduced()?.0.sender.first_state
    }
}

/// The response of an empty log to an append, and a heartbeat from which the core learns only who leads.
fn reject(own: Identity, message: &Message) -> Option<(Message, Message)> {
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
