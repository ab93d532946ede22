//! What the observed steps of nodes have shown, whose earlier steps are not known.

use std::collections::BTreeMap;
use std::ops::Bound;

use raft_core::recording::checksum_in_stand_in;
use raft_core::{Entry, LogId, LogIndex, NodeId, Payload, RoleKind, Term};
use rustc_hash::FxHashMap;

use super::rule::Rule;

/// The rules that are checked without the history.
pub(super) const RULES: [Rule; 12] = [
    Rule::ElectionSafety,
    Rule::LeaderAppendOnly,
    Rule::LogMatching,
    Rule::LeaderCompleteness,
    Rule::StateMachineSafety,
    Rule::TermMonotonic,
    Rule::CommitMonotonic,
    Rule::OneVote,
    Rule::PersistBeforeSend,
    Rule::CommitInOwnTerm,
    Rule::CommittedKept,
    Rule::ConsistentMessages,
];

/// An observation of an entry: by which node, and in which record.
type Seen = (LogId, NodeId, u64);

/// What the observed steps have shown.
#[derive(Clone, Debug, Default)]
pub(super) struct Glimpses {
    /// The term, the commit index and the role of each node after its last step.
    pub(super) nodes: BTreeMap<NodeId, (Term, LogIndex, RoleKind)>,
    /// The length and the first bytes of each command that was appended.
    commands: FxHashMap<LogId, ((usize, u32), NodeId, u64)>,
    /// The first and the last entry of each term that is known to be committed.
    committed: BTreeMap<Term, (Seen, Seen)>,
    /// The last entry that a node knew as committed in each term.
    committed_in: BTreeMap<Term, Seen>,
    /// The last entry that the leader of each term had from earlier terms.
    elected_with: BTreeMap<Term, Seen>,
}

/// A violated rule, and the two observations with their records.
type Found = (Rule, (String, u64), (String, u64));

impl Glimpses {
    pub(super) fn on_append(&mut self, entry: &Entry, node: NodeId, record: u64) -> Option<Found> {
        let Payload::Command(command) = &entry.payload else { return None };
        let start = (command.len(), checksum_in_stand_in(command)?);
        let (known, first, then) = *self.commands.entry(entry.id).or_insert((start, node, record));
        let text = |node, (length, checksum)| {
            format!("{node:?} has {length} bytes with checksum {checksum:08x} at {}", entry.id)
        };
        (known != start)
            .then(|| (Rule::LogMatching, (text(first, known), then), (text(node, start), record)))
    }

    /// Terms never fall in a log, so the committed entries of each term are between those of its neighbours.
    pub(super) fn on_commit(&mut self, seen: Seen, in_term: Term) -> Option<Found> {
        let entry = seen.0;
        let (first, last) = self.committed.entry(entry.term).or_insert((seen, seen));
        (*first, *last) = (seen.min(*first), seen.max(*last));
        let earlier = self.committed.range(..entry.term).next_back().map(|(_, it)| it.1);
        let later = self.committed.range(after(entry.term)).next().map(|(_, it)| it.0);
        let other = earlier
            .filter(|it| it.0.index >= entry.index)
            .or_else(|| later.filter(|it| it.0.index <= entry.index));
        if let Some(other) = other {
            return Some((Rule::StateMachineSafety, commits(other), commits(seen)));
        }
        self.committed_in.entry(in_term).and_modify(|last| *last = seen.max(*last)).or_insert(seen);
        let (&term, &leader) = self.elected_with.range(after(in_term)).next()?;
        (leader.0 < entry).then(|| (Rule::LeaderCompleteness, commits(seen), leads(leader, term)))
    }

    pub(super) fn on_elected(&mut self, seen: Seen, term: Term) -> Option<Found> {
        self.elected_with.insert(term, seen);
        let (_, &committed) = self.committed_in.range(..term).next_back()?;
        (seen.0 < committed.0)
            .then(|| (Rule::LeaderCompleteness, commits(committed), leads(seen, term)))
    }
}

const fn after(term: Term) -> (Bound<Term>, Bound<Term>) {
    (Bound::Excluded(term), Bound::Unbounded)
}

fn commits((entry, node, record): Seen) -> (String, u64) {
    (format!("{node:?} has committed entry {entry}"), record)
}

fn leads((entry, node, record): Seen, term: Term) -> (String, u64) {
    (format!("{node:?} leads term {term} with a log that ends at {entry}"), record)
}
