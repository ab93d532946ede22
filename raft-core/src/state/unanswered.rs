//! Commands that a follower has forwarded to a leader that has not responded, until their outcome is known.
//!
//! A leader appends a forwarded command only in the term of its message, and after all entries that were committed when
//! it was sent. Once an entry of a later term is committed, no further entry of that term will be (Raft §5.3). If none
//! of them has the bytes of the command, it has no effect. If one has, it may be that of another caller.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::undecided::Decision;
use crate::entry::Payload;
use crate::input::Proposal;
use crate::log::Log;
use crate::recorded::recorded;
use crate::types::{LogIndex, RequestId, Term, Timestamp};

/// Proposals that were sent in one message.
#[derive(Clone, Debug)]
pub(crate) struct SentProposals {
    pub(crate) proposals: Vec<Proposal>,
    /// The term of the message.
    pub(crate) term: Term,
    /// The commit index when it was sent for the first time.
    pub(crate) commit: LogIndex,
}

/// The messages for whose response the node waits no longer. There is one for each leader that it has lost or
/// waited for in vain.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnansweredProposals {
    messages: Vec<(SentProposals, Timestamp)>,
}

recorded!(SentProposals { proposals, term, commit });
recorded!(UnansweredProposals { messages });

impl UnansweredProposals {
    pub(super) fn add(&mut self, sent: SentProposals, deadline: Timestamp) {
        self.messages.push((sent, deadline));
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// The lowest commit index at which one of them was sent.
    pub(crate) fn commit_at_forwarding(&self) -> Option<LogIndex> {
        self.messages.iter().map(|(sent, _)| sent.commit).min()
    }

    /// When the next proposal ends without a decision.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.messages.iter().map(|&(_, deadline)| deadline).min()
    }

    /// Removes the proposals that this log has decided about, and those whose time is over.
    pub(super) fn take_decided(
        &mut self,
        log: &Log,
        commit: LogIndex,
        now: Timestamp,
    ) -> Vec<(RequestId, Decision)> {
        let mut decided = Vec::new();
        self.messages.retain(|(sent, deadline)| {
            let has_term_ended = log.term_at(commit).is_some_and(|term| term > sent.term);
            if !has_term_ended && now < *deadline {
                return true;
            }
            let lost = has_term_ended.then(|| sent.lost_commands(log, commit)).flatten();
            decided.extend(sent.proposals.iter().map(|Proposal { id, command }| {
                let is_lost = lost.as_ref().is_some_and(|lost| lost.contains(&command[..]));
                (*id, if is_lost { Decision::Replaced } else { Decision::Unknown })
            }));
            false
        });
        decided
    }

    /// Removes the proposals that were sent in this term or later.
    pub(super) fn take_from(&mut self, term: Term) -> Vec<RequestId> {
        let taken = self.messages.extract_if(.., |(sent, _)| sent.term >= term);
        taken.flat_map(|(sent, _)| sent.proposals).map(|proposal| proposal.id).collect()
    }
}

impl SentProposals {
    /// The commands that no entry of the term has; `None` unless all that could are in memory.
    fn lost_commands(&self, log: &Log, commit: LogIndex) -> Option<BTreeSet<&[u8]>> {
        let last = log.terms().highest_at_most(commit, self.term).index;
        let entries = log.slice(self.commit.next(), last, usize::MAX, u64::MAX)?;
        let mut lost: BTreeSet<_> =
            self.proposals.iter().map(|proposal| &proposal.command[..]).collect();
        for entry in entries.iter() {
            if let Payload::Command(command) = &entry.payload {
                lost.remove(&command[..]);
            }
        }
        Some(lost)
    }
}
