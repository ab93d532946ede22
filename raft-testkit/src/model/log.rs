//! The log of a server.

use std::sync::Arc;

use raft_core::{Entry, Incarnation, LogId, LogIndex, Membership, NodeId, Payload, Term};

/// The log of a server (Raft figure 2), whose first entries a snapshot may have replaced (figure 12).
///
/// A server that discards entries after it has taken a snapshot keeps them here.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// The last entry that the snapshot of a leader has replaced, or (0, 0).
    base: LogId,
    /// The configuration in force at the base, with its index. None in the log of a server that no
    /// cluster has added yet.
    base_configuration: Option<Arc<(LogIndex, Membership)>>,
    /// The entries after the base.
    entries: Vec<Entry>,
    /// The indexes of those that hold a configuration.
    configurations: Vec<LogIndex>,
}

impl Log {
    /// The log of a member of a new cluster.
    pub(super) fn bootstrapped(configuration: Membership) -> Self {
        let base_configuration = Some(Arc::new((LogIndex::ZERO, configuration)));
        Self { base_configuration, ..Self::default() }
    }

    pub(super) const fn base(&self) -> LogId {
        self.base
    }

    pub(super) fn last(&self) -> LogId {
        self.entries.last().map_or(self.base, |entry| entry.id)
    }

    /// The entry at an index after the base.
    pub(super) fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.get(self.position(index)?)
    }

    pub(super) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.get(index).map(Entry::term)
    }

    /// Whether the log contains this entry. Those up to the base are committed, so that all logs of
    /// later leaders have them.
    pub(super) fn contains(&self, id: LogId) -> bool {
        id.index < self.base.index || self.term_at(id.index) == Some(id.term)
    }

    /// The entries from an index after the base on.
    pub(super) fn entries_from(&self, index: LogIndex) -> &[Entry] {
        self.position(index).and_then(|first| self.entries.get(first..)).unwrap_or_default()
    }

    fn position(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.get().checked_sub(self.base.index.get() + 1)?).ok()
    }

    pub(super) fn append(&mut self, entry: &Entry) {
        if matches!(entry.payload, Payload::Membership(_)) {
            self.configurations.push(entry.index());
        }
        self.entries.push(entry.clone());
    }

    /// Removes this entry and all that follow.
    pub(super) fn truncate_from(&mut self, from: LogIndex) {
        self.entries.truncate(self.position(from).unwrap_or(0));
        self.configurations.retain(|&index| index < from);
    }

    /// Replaces the entries up to `last` by a snapshot. The entries after it stay if the log contains
    /// `last` (Raft figure 13, step 6), and are removed otherwise.
    pub(super) fn install(&mut self, last: LogId, configuration: (LogIndex, Membership)) {
        let kept = if self.contains(last) { self.entries_from(last.index.next()) } else { &[] };
        self.entries = kept.to_vec();
        let first_kept =
            if self.entries.is_empty() { LogIndex(u64::MAX) } else { last.index.next() };
        self.configurations.retain(|&index| index >= first_kept);
        self.base = last;
        self.base_configuration = Some(Arc::new(configuration));
    }
}

/// Configurations.
impl Log {
    /// The configuration in force: the latest in the log, committed or not (thesis §4.1).
    pub(super) fn configuration(&self) -> Option<&Membership> {
        self.configuration_at(LogIndex(u64::MAX)).map(|(_, configuration)| configuration)
    }

    /// The configuration in force at an index, and its own index.
    pub(super) fn configuration_at(&self, index: LogIndex) -> Option<(LogIndex, &Membership)> {
        let latest = self.configurations.iter().rev().find(|&&own| own <= index);
        match latest.and_then(|&own| self.get(own)).map(|entry| (entry.index(), &entry.payload)) {
            Some((own, Payload::Membership(configuration))) => Some((own, configuration)),
            _ => {
                self.base_configuration.as_deref().map(|(own, configuration)| (*own, configuration))
            }
        }
    }

    /// Whether a server votes in the configuration that is in force at this index, or in a later one. The vote of a
    /// predecessor is not its own.
    pub(super) fn votes_since(
        &self,
        index: LogIndex,
        server: NodeId,
        incarnation: Incarnation,
    ) -> bool {
        let later = self.configurations.iter().rev().copied().filter(|&own| own > index);
        let configurations = later.chain([index]).filter_map(|at| self.configuration_at(at));
        configurations
            .take_while(|(_, it)| it.incarnation(server).is_none_or(|pinned| pinned == incarnation))
            .any(|(_, configuration)| configuration.is_voter(server))
    }
}
