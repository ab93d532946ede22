//! The ends of the requests of a node.

use alloc::vec::Vec;

use super::node_state::NodeState;
use super::unanswered::SentProposals;
use super::undecided::Decision;
use crate::effect::{Outcome, Refusal};
use crate::types::{LogIndex, NodeId, RequestId, Term, Timestamp};

/// The election timeouts for which a node waits for the outcomes of proposals whose leader is lost: one for an election that
/// is still in progress, and one to catch up.
const UNDECIDED_TIMEOUTS_MAX: u32 = 2;

impl NodeState {
    /// Completes confirmed reads once the state machine has applied `index`.
    pub(crate) fn complete_reads_at(&mut self, index: LogIndex, requests: Vec<RequestId>) {
        if self.restore.is_in_progress() {
            self.effects.refuse_all(requests, self.refusal_while_restoring());
            return;
        }
        self.apply.register_reads(index, requests);
        self.apply.complete_ready_reads(&mut self.effects);
    }

    /// The leader is lost, and the node does not wait for the next one: requests whose entries are
    /// not known to be committed have an unknown outcome. The others are applied here, and their callers
    /// get the output.
    pub(crate) fn end_uncommitted_requests(&mut self) {
        let uncommitted = self.apply.remove_proposed_after(self.commit_index());
        self.effects.respond_all(uncommitted, self.unknown());
    }

    /// As [`Self::end_uncommitted_requests`], at a node that can expect to learn what the next leader commits. With
    /// [`awaits_outcomes`](crate::Settings::awaits_outcomes) the requests wait for that.
    pub(crate) fn await_uncommitted_requests(&mut self) {
        let Some(deadline) = self.outcome_deadline() else {
            return self.end_uncommitted_requests();
        };
        for (entry, request) in self.apply.take_proposed_after(self.commit_index()) {
            self.undecided.add(entry, request, deadline);
        }
    }

    /// The same for forwarded proposals to which the leader has not responded. They may be in its log.
    pub(crate) fn await_unanswered_requests(&mut self, sent: SentProposals) {
        match self.outcome_deadline() {
            Some(deadline) => self.unanswered.add(sent, deadline),
            None => {
                let requests = sent.proposals.iter().map(|proposal| proposal.id);
                self.effects.respond_all(requests, self.unknown());
            }
        }
    }

    /// The leader of the current term is in contact, so that term will not end soon and decide about the proposals
    /// that it has not responded to.
    pub(crate) fn end_unanswered_requests(&mut self) {
        if !self.unanswered.is_empty() {
            let requests = self.unanswered.take_from(self.term());
            self.effects.respond_all(requests, self.unknown());
        }
    }

    /// Until when a proposal whose leader is lost now waits for its outcome; `None` if it does not wait.
    fn outcome_deadline(&self) -> Option<Timestamp> {
        let wait = self.config().election_timeout_min.saturating_mul(UNDECIDED_TIMEOUTS_MAX);
        let can_learn = self.membership().contains(self.id()) && !self.storage_is_stalled();
        (self.config().awaits_outcomes && can_learn).then(|| self.now().after(wait))
    }

    /// Comes before committed entries are dispatched: a request gets its output with its entry.
    #[cold]
    pub(super) fn end_decided_requests(&mut self) {
        let now = self.now();
        for (request, decision) in self.take_decided_requests() {
            match decision {
                Decision::Committed(entry) => {
                    if self.restore.is_in_progress()
                        || !self.apply.register_committed(entry, request, now)
                    {
                        self.effects.respond(request, self.unknown());
                    }
                }
                Decision::Replaced => self.effects.refuse(request, self.not_leader()),
                Decision::Unknown => self.effects.respond(request, self.unknown()),
            }
        }
    }

    /// The node halts, and learns of no further entries.
    pub(crate) fn end_undecided_requests(&mut self) {
        self.effects.respond_all(self.undecided.take_all(), self.unknown());
        self.effects.respond_all(self.unanswered.take_from(Term::default()), self.unknown());
    }

    /// Entries after `index` are not applied here soon, even if they are committed. The outcome of such
    /// commands is unknown, and reads that wait for them are refused.
    pub(crate) fn end_requests_after(&mut self, index: LogIndex, refusal: Refusal) {
        self.effects.respond_all(self.apply.remove_proposed_after(index), self.unknown());
        self.effects.refuse_all(self.apply.remove_reads_after(index), refusal);
    }

    /// The refusal of a node that does not lead.
    pub(crate) fn not_leader(&self) -> Refusal {
        self.other_leader().map_or(Refusal::NoLeader, |leader| Refusal::NotLeader { leader })
    }

    /// The refusal of requests while the state machine is restored.
    pub(crate) fn refusal_while_restoring(&self) -> Refusal {
        let refusal = self.not_leader();
        let leads = refusal == Refusal::NoLeader && self.leader().is_some();
        if leads { Refusal::NotReady } else { refusal }
    }

    /// The outcome of a command that may or may not take effect.
    pub(crate) fn unknown(&self) -> Outcome {
        Outcome::Unknown { leader: self.other_leader() }
    }

    /// The leader, if it is known, another node, and serves clients.
    fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|&leader| leader != self.id() && !self.membership().is_witness(leader))
    }
}
