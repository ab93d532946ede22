//! Arrivals for which the driver of a group is not woken.

use raft_core::{AppendOutcome, Body, LogIndex, Message, Round, Term};

/// What waits in the mailbox for the next cycle, because it would change nothing that anybody waits for. The driver's
/// timer bounds the wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Deferral {
    #[default]
    Nothing,
    /// The leader's own write: it commits nothing before a follower has responded.
    Persisted,
    /// The progress of a follower's state machine, while the follower writes to its log.
    Applied,
    /// Further acknowledgements of a log that is committed up to its end, in rounds that a quorum has confirmed.
    Acknowledgements { term: Term, last: LogIndex, confirmed: Round },
}

impl Deferral {
    pub(super) fn covers(self, message: &Message) -> bool {
        let Self::Acknowledgements { term, last, confirmed } = self else { return false };
        let Body::AppendEntriesResponse(response) = message.body() else { return false };
        message.term() == term
            && response.round <= confirmed
            && response.outcome == AppendOutcome::Matched { match_index: last }
    }
}
