//! The end of a log, as far as it tells whether the log has what another member has committed.

use raft_core::{LogId, LogIndex, TermRuns};
use serde::{Deserialize, Serialize};

/// Tails travel in messages of a bounded size.
const ENTRIES_MAX: usize = 16;

/// The last entry that a member knows to be committed, and the last entry of each term after that. The default is unknown.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogTail(Vec<(u64, u64)>);

impl LogTail {
    /// That of a log with these terms. It is unknown if the log ends before `committed`, or has many terms after it.
    #[must_use]
    pub fn of(terms: &TermRuns, committed: LogIndex) -> Self {
        let committed = committed.max(terms.base().index);
        let Some(term) = terms.term_at(committed) else { return Self::default() };
        let later = terms.ends().filter(|end| end.index > committed);
        let ids = [LogId::new(term, committed)].into_iter().chain(later);
        let ids = Vec::from_iter(ids.map(|id| (id.term.get(), id.index.get())));
        if ids.len() <= ENTRIES_MAX { Self(ids) } else { Self::default() }
    }

    /// The index of an entry that `other` has committed, if this log of the same history is more up to date and yet lacks it.
    /// A leader whose entries were never committed leaves such a log (Raft, figure 8). Without a quorum, nothing rules it out.
    #[must_use]
    pub fn contradicts(&self, other: &Self) -> Option<u64> {
        let (&(_, own_commit), &(term, index)) = self.0.first().zip(other.0.first())?;
        let own_term = self.0.iter().find(|it| it.1 >= index).map(|it| it.0);
        let lacks_it = own_commit < index && own_term != Some(term);
        (lacks_it && self.0.last() > other.0.last()).then_some(index)
    }

    /// The term of the last entry that is known to be committed.
    pub(super) fn committed_term(&self) -> Option<u64> {
        self.0.first().map(|it| it.0)
    }
}
