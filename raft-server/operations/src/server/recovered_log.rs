//! A log whose contents were read before the node starts.

use std::collections::BTreeSet;

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, Membership, NodeId, Persist, Recovered};

/// A log whose contents were read to check the configuration against them. The node receives the
/// same contents: a store is read once.
pub(super) struct RecoveredLog {
    store: Box<dyn LogStore>,
    /// `None` once the node has received it.
    recovered: Option<Recovered>,
}

impl RecoveredLog {
    /// Reads the contents of a log.
    ///
    /// # Errors
    /// When they cannot be read.
    pub(super) fn read(mut store: Box<dyn LogStore>) -> Result<Self, StoreError> {
        let recovered = Some(store.recover()?);
        Ok(Self { store, recovered })
    }

    /// The configuration in force, if there is one.
    pub(super) fn membership(&self) -> Option<&Membership> {
        let (_, membership) = self.recovered.as_ref()?.memberships.last()?;
        Some(membership)
    }

    /// The voters of the bootstrap, if the log has no entry yet.
    pub(super) fn first_voters(&self) -> Option<&BTreeSet<NodeId>> {
        let has_entries = self.recovered.as_ref()?.terms.last() != LogId::ORIGIN;
        self.membership().filter(|_| !has_entries).map(|membership| &membership.voters)
    }

    /// Whether it has an entry, or a term of a cluster that this node is no founder of.
    pub(super) fn has_had_leader(&self) -> bool {
        self.first_voters().is_none() && !self.is_untouched()
    }

    /// Whether it has no membership, no entry and no term.
    pub(super) fn is_untouched(&self) -> bool {
        let is_empty =
            |it: &Recovered| it.terms.last() == LogId::ORIGIN && it.hard_state.term.get() == 0;
        self.membership().is_none() && self.recovered.as_ref().is_some_and(is_empty)
    }

    /// Makes the log, of a node that has never taken part in a cluster, that of a member of a new cluster.
    ///
    /// # Errors
    /// When the disk fails.
    pub(super) fn bootstrap(&mut self, membership: Membership) -> Result<(), StoreError> {
        self.store.persist(&[Persist::bootstrap(membership.clone())])?;
        if let Some(recovered) = &mut self.recovered {
            recovered.memberships = vec![(LogId::ORIGIN.index, membership)];
        }
        Ok(())
    }
}

impl LogStore for RecoveredLog {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        let twice = || StoreError::Invalid("a log is recovered once".to_owned());
        self.recovered.take().ok_or_else(twice)
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.store.persist(changes)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.store.compact(up_to)
    }

    fn directory(&self) -> Option<&str> {
        self.store.directory()
    }

    fn release_spare_space(&mut self) {
        self.store.release_spare_space();
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.store.reader()
    }
}
