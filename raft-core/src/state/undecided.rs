//! Proposals that a leader has appended before it was lost, until their outcome is known: at that node, and at the
//! followers that have forwarded them.
//!
//! An entry is committed if the committed log has its index and its term. It never will be if that log has another
//! term at its index, or a later term before it: the terms of a log do not fall (Raft §5.3).

use alloc::vec::Vec;

use crate::log::TermRuns;
use crate::recorded::recorded;
use crate::types::{LogId, LogIndex, RequestId, Timestamp};

/// The proposals whose entries were not committed when their leader was lost.
#[derive(Clone, Debug, Default)]
pub(crate) struct UndecidedProposals {
    /// Ascending by deadline.
    proposals: Vec<Undecided>,
    /// The commit index that did not decide about them.
    commit: LogIndex,
}

#[derive(Clone, Copy, Debug)]
struct Undecided {
    entry: LogId,
    request: RequestId,
    deadline: Timestamp,
}

recorded!(UndecidedProposals { proposals, commit });
recorded!(Undecided { entry, request, deadline });

/// What has become of the entry of a proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Committed(LogId),
    /// No leader will commit it.
    Replaced,
    /// The time is over, or a snapshot covers its index.
    Unknown,
}

impl UndecidedProposals {
    /// Adds a proposal. Its entry is after the commit index.
    pub(super) fn add(&mut self, entry: LogId, request: RequestId, deadline: Timestamp) {
        // The election timeout may have become shorter.
        let deadline = self.proposals.last().map_or(deadline, |last| last.deadline.max(deadline));
        self.proposals.push(Undecided { entry, request, deadline });
    }

    /// When the next proposal ends without a decision.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.proposals.first().map(|proposal| proposal.deadline)
    }

    /// Removes the proposals that this log has decided about, and those whose time is over.
    pub(super) fn take_decided(
        &mut self,
        terms: &TermRuns,
        commit: LogIndex,
        now: Timestamp,
    ) -> Vec<(RequestId, Decision)> {
        let mut decided = Vec::new();
        if self.deadline().is_some_and(|deadline| commit > self.commit || now >= deadline) {
            self.commit = commit;
            self.proposals.retain(|proposal| {
                let decision = decision(proposal.entry, terms, commit)
                    .or_else(|| (now >= proposal.deadline).then_some(Decision::Unknown));
                decided.extend(decision.map(|decision| (proposal.request, decision)));
                decision.is_none()
            });
        }
        decided
    }

    /// Removes all proposals.
    pub(super) fn take_all(&mut self) -> Vec<RequestId> {
        self.proposals.drain(..).map(|proposal| proposal.request).collect()
    }
}

fn decision(entry: LogId, terms: &TermRuns, commit: LogIndex) -> Option<Decision> {
    if entry.index > commit {
        return (terms.term_at(commit)? > entry.term).then_some(Decision::Replaced);
    }
    Some(match terms.term_at(entry.index) {
        Some(term) if term == entry.term => Decision::Committed(entry),
        Some(_) => Decision::Replaced,
        None => Decision::Unknown,
    })
}
