//! Proposals at a follower: the leader appends them, and the local state machine applies them.
//!
//! # Retries
//!
//! This module owns one retry: it sends the *same message* to the *same leader* again if no response
//! arrives, up to [`ATTEMPTS_MAX`] times in all. That needs no session, because the leader recognizes the
//! message by its id and appends its commands once (`leader/forwarded`).
//!
//! A *large* message may still be on a slow connection then. So it gets further attempts, and is repeated
//! without its commands. If the leader lacks the message, it accepts the empty one under that id and
//! appends nothing. Only then are the commands sent again, under the next id.
//!
//! It never proposes a refused command again, and never sends a command to another leader, which could not
//! recognize it. After the last attempt, or when the leader changes, the outcome of what was sent is unknown,
//! unless the node waits for the log of the next leader to tell it (`state/undecided`, `state/unanswered`).
//! Every further retry belongs to the host or its caller: after a refusal it is safe, after an unknown outcome
//! it needs a session (thesis §6.3).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::config::FollowerProposals;
use crate::effect::{Budget, Refusal};
use crate::entry::Entry;
use crate::input::Proposal;
use crate::message::{Body, Propose, ProposeId, ProposeRefusal, ProposeResponse};
use crate::recorded::recorded;
use crate::state::{NodeState, SentProposals};
use crate::types::{ForwardingId, LogId, LogIndex, RequestId, Timestamp};

/// How often a message without a response is sent before the node gives up: for two
/// election timeouts. A leader of an earlier release never responds.
const ATTEMPTS_MAX: u32 = 4;
/// The weight from which on a message is large.
const LARGE_BYTES_MIN: u64 = 8 << 10;
/// A large message has the time to arrive at this rate: a quarter of 1 Mbit/s.
const BYTES_PER_MILLISECOND_MIN: u64 = 32;

/// Proposals that are on their way to the leader, or wait for that. One message is in flight at a time;
/// proposals that arrive meanwhile share the next. They all belong to one leader: they end when it
/// changes.
#[derive(Clone, Debug, Default)]
pub(super) struct ForwardedProposals {
    /// Drawn with the first message.
    forwarding: Option<ForwardingId>,
    /// The number of the last message.
    last_number: u64,
    in_flight: Option<Batch>,
    waiting: VecDeque<Proposal>,
    /// The weight of the proposals in flight and waiting.
    bytes: u64,
}

/// The proposals that share a message.
#[derive(Clone, Debug)]
struct Batch {
    id: ProposeId,
    sent: SentProposals,
    attempts: u32,
    /// When the last attempt counts as lost.
    deadline: Timestamp,
}

recorded!(ForwardedProposals { forwarding, last_number, in_flight, waiting, bytes });
recorded!(Batch { id, sent, attempts, deadline });

impl Batch {
    /// The weight of the commands, if the message is large.
    fn large_bytes(&self, state: &NodeState) -> Option<u64> {
        let weights = self.sent.proposals.iter().map(|it| Entry::command_weight_bytes(&it.command));
        Some(weights.sum()).filter(|&bytes| bytes >= LARGE_BYTES_MIN && state.has_rules_of_format_3)
    }

    fn has_attempts_left(&self, state: &NodeState) -> bool {
        let Some(further) = self.attempts.checked_sub(ATTEMPTS_MAX) else { return true };
        let millis = self.large_bytes(state).unwrap_or(0) / BYTES_PER_MILLISECOND_MIN;
        attempt_time(state).saturating_mul(further) < Duration::from_millis(millis)
    }

    fn commands(&self) -> Vec<Bytes> {
        self.sent.proposals.iter().map(|proposal| proposal.command.clone()).collect()
    }
}

impl ForwardedProposals {
    /// The commit index at which the proposals in flight were first sent.
    pub(super) fn commit_at_forwarding(&self) -> Option<LogIndex> {
        self.in_flight.as_ref().map(|batch| batch.sent.commit)
    }

    /// When the message in flight counts as lost.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.in_flight.as_ref().map(|batch| batch.deadline)
    }

    /// The number of proposals that the leader has not responded to.
    pub(super) fn count(&self) -> usize {
        self.in_flight.as_ref().map_or(0, |batch| batch.sent.proposals.len()) + self.waiting.len()
    }

    /// Forwards these proposals, or refuses them.
    pub(super) fn on_propose(&mut self, state: &mut NodeState, proposals: Vec<Proposal>) {
        if !can_forward(state) {
            refuse_proposals(state, proposals);
            return;
        }
        let limits = state.config().limits;
        for proposal in proposals {
            let (bytes, bytes_max) = (proposal.command.len() as u64, limits.command_bytes_max);
            let weight = Entry::command_weight_bytes(&proposal.command);
            let unapplied_bytes = self.bytes + state.apply.unapplied_bytes() + weight;
            if bytes > bytes_max {
                state.effects.refuse(proposal.id, Refusal::TooLarge { bytes, bytes_max });
            } else if unapplied_bytes > limits.unapplied_bytes_max {
                let retry_after = state.apply.time_until_commands_fit(state.config(), state.now());
                refuse_proposal(state, proposal.id, ProposeRefusal::Busy { retry_after });
            } else {
                self.bytes += weight;
                self.waiting.push_back(proposal);
            }
        }
        self.begin_batch(state);
    }

    /// The leader of the current term responded: the proposals wait for the state machine now, or are
    /// refused.
    pub(super) fn on_response(&mut self, state: &mut NodeState, response: ProposeResponse) {
        let ProposeResponse { id, first, appended, refusal } = response;
        let Some(mut batch) = self.in_flight.take_if(|batch| batch.id == id) else { return };
        if appended == 0
            && refusal.is_none()
            && batch.attempts > 1
            && batch.large_bytes(state).is_some()
        {
            self.last_number += 1;
            batch.id.number = self.last_number;
            return self.send(state, batch.commands(), batch);
        }
        let mut proposals = batch.sent.proposals.into_iter();
        for (offset, proposal) in (0..appended).zip(&mut proposals) {
            self.bytes -= Entry::command_weight_bytes(&proposal.command);
            let entry = Entry::command(LogId::new(state.term(), first + offset), proposal.command);
            await_forwarded(state, &entry, proposal.id);
        }
        if let Some(refusal @ ProposeRefusal::TooLarge { .. }) = refusal {
            if let Some(proposal) = proposals.next() {
                self.bytes -= Entry::command_weight_bytes(&proposal.command);
                refuse_proposal(state, proposal.id, refusal);
            }
            for proposal in proposals.rev() {
                self.waiting.push_front(proposal);
            }
        } else {
            for proposal in proposals {
                self.bytes -= Entry::command_weight_bytes(&proposal.command);
                match refusal {
                    Some(refusal) => refuse_proposal(state, proposal.id, refusal),
                    // The response contradicts itself.
                    None => state.effects.respond(proposal.id, state.unknown()),
                }
            }
        }
        self.begin_batch(state);
    }

    /// Repeats a message that had no response in time. The leader appends its commands once.
    pub(super) fn on_tick(&mut self, state: &mut NodeState) {
        let is_lost = |batch: &mut Batch| state.now() >= batch.deadline;
        let Some(mut batch) = self.in_flight.take_if(is_lost) else { return };
        if batch.has_attempts_left(state) {
            batch.attempts = batch.attempts.saturating_add(1);
            let commands =
                if batch.large_bytes(state).is_some() { Vec::new() } else { batch.commands() };
            self.send(state, commands, batch);
            return;
        }
        for proposal in &batch.sent.proposals {
            self.bytes -= Entry::command_weight_bytes(&proposal.command);
        }
        state.await_unanswered_requests(batch.sent);
        self.begin_batch(state);
    }

    /// The leader is no longer known: a response of it would not count any more. Proposals that were
    /// sent may be in its log.
    pub(super) fn end(&mut self, state: &mut NodeState) {
        let Self { in_flight, waiting, .. } = core::mem::take(self);
        if let Some(batch) = in_flight {
            state.await_unanswered_requests(batch.sent);
        }
        refuse_proposals(state, waiting);
        state.await_uncommitted_requests();
    }

    /// Sends the next proposals, as many as an append may carry, unless a message is in flight.
    fn begin_batch(&mut self, state: &mut NodeState) {
        if self.in_flight.is_some() || self.waiting.is_empty() {
            return;
        }
        let limits = state.config().limits;
        let mut bytes = 0;
        let fitting = self.waiting.iter().take(limits.append_entries_max).take_while(|proposal| {
            bytes += Entry::command_weight_bytes(&proposal.command);
            bytes <= limits.append_bytes_max
        });
        let count = fitting.count().max(1);
        let proposals = self.waiting.drain(..count).collect();
        let forwarding = *self.forwarding.get_or_insert_with(|| state.random.draw_forwarding_id());
        self.last_number += 1;
        let id = ProposeId { forwarding, number: self.last_number };
        let sent = SentProposals { proposals, term: state.term(), commit: state.commit_index() };
        let batch = Batch { id, sent, attempts: 1, deadline: state.now() };
        self.send(state, batch.commands(), batch);
    }

    fn send(&mut self, state: &mut NodeState, commands: Vec<Bytes>, mut batch: Batch) {
        batch.deadline = state.now().after(attempt_time(state));
        let propose = Propose { id: batch.id, round: state.term.leader_round(), commands };
        self.in_flight = Some(batch);
        if let Some(leader) = state.leader() {
            state.send(leader, Body::Propose(propose));
        }
    }
}

/// How long the node waits for a response before it repeats a message.
fn attempt_time(state: &NodeState) -> Duration {
    state.config().election_timeout_min / 2
}

/// Whether the leader is known and accepts proposals of this node. While the disk is stalled the node
/// applies nothing, so that another node has to serve its callers.
fn can_forward(state: &NodeState) -> bool {
    state.config().follower_proposals == FollowerProposals::Forward
        && state.leader().is_some()
        && state.membership().contains(state.id())
        && !state.storage_is_stalled()
}

/// Refuses proposals at a node that does not lead and does not forward them.
pub(super) fn refuse_proposals(
    state: &mut NodeState,
    proposals: impl IntoIterator<Item = Proposal>,
) {
    let refusal = state.not_leader();
    for Proposal { id, .. } in proposals {
        state.effects.refuse(id, refusal);
    }
}

/// The leader has appended a command of this node as this entry: the request ends when it is
/// applied here. If that has begun already, or a snapshot is restored, the output is not known here.
fn await_forwarded(state: &mut NodeState, entry: &Entry, request: RequestId) {
    if state.apply.can_register_at(entry.index()) && !state.restore.is_in_progress() {
        state.apply.register_proposed(entry, Some(request), state.now());
    } else {
        state.effects.respond(request, state.unknown());
    }
}

/// Refuses a proposal for the reason of the leader.
pub(super) fn refuse_proposal(state: &mut NodeState, id: RequestId, refusal: ProposeRefusal) {
    let refusal = match refusal {
        ProposeRefusal::NotForwarded => state.not_leader(),
        ProposeRefusal::Busy { retry_after } => {
            Refusal::Busy { budget: Budget::Unapplied, retry_after }
        }
        ProposeRefusal::TransferInProgress { to } => Refusal::TransferInProgress { to },
        ProposeRefusal::TooLarge { bytes, bytes_max } => Refusal::TooLarge { bytes, bytes_max },
    };
    state.effects.refuse(id, refusal);
}
