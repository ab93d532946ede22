//! Every entry that any node has committed.

use bytes::Bytes;
use raft_core::{HardState, LogIndex, Term};

use super::observed::{EntryDigest, offset_of};

/// Every entry that any node has committed, by index.
#[derive(Clone, Debug, Default)]
pub(super) struct CommittedEntries {
    pub(super) entries: Vec<CommittedEntry>,
    /// By index: the output, the position of the first node that returned it, and the record.
    pub(super) outputs: Vec<Option<(Bytes, usize, u64)>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CommittedEntry {
    pub(super) digest: EntryDigest,
    /// The term of the node that committed it first.
    pub(super) in_term: Term,
    pub(super) record: u64,
}

impl CommittedEntry {
    /// Whether a node with this hard state keeps the entry if it has it. A node in an earlier term than
    /// that of the commitment has not acknowledged it there, and may receive a late append of a leader
    /// that was elected before.
    pub(super) fn is_kept_by(&self, hard_state: Option<HardState>) -> bool {
        hard_state.is_none_or(|hard_state| hard_state.term >= self.in_term)
    }
}

impl CommittedEntries {
    pub(super) fn at(&self, index: LogIndex) -> Option<CommittedEntry> {
        self.entries.get(offset_of(index)?).copied()
    }

    /// The last entry that was committed in an earlier term than this one.
    pub(super) fn last_before(&self, term: Term) -> Option<(LogIndex, CommittedEntry)> {
        let at = self.entries.iter().rposition(|entry| entry.in_term < term)?;
        Some((LogIndex(at as u64 + 1), *self.entries.get(at)?))
    }
}
