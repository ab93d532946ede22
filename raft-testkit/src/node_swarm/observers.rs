//! The observers of all groups that share the disks and the network of a run.

use std::sync::Arc;

use raft_core::{GroupId, NodeId, Persist};
use raft_storage::shared_log::change_in;

use super::observer::Observer;

/// Passes what happens on a machine to the groups that it concerns.
#[derive(Clone)]
pub(super) enum Observers {
    /// Single nodes whose steps are not checked.
    None,
    /// That of single nodes.
    One(Arc<Observer>),
    /// By group, from 0.
    Groups(Vec<Arc<Observer>>),
}

impl Observers {
    pub(super) fn of(&self, group: GroupId) -> Option<&Observer> {
        self.all().get(usize::try_from(group.get()).ok()?).map(|observer| &**observer)
    }

    /// Those of the groups that have this node.
    pub(super) fn with(&self, node: NodeId) -> impl Iterator<Item = &Arc<Observer>> {
        self.all().iter().filter(move |observer| observer.has(node))
    }

    /// These changes are in the log store of a machine.
    pub(super) fn on_durable(&self, node: NodeId, changes: &[Persist]) {
        if let Self::One(observer) = self {
            return observer.on_durable(node, changes);
        }
        let records = changes.iter().flat_map(|change| &change.entries);
        for (group, change) in records.filter_map(change_in) {
            if let Some(observer) = self.of(group) {
                observer.on_durable(node, std::slice::from_ref(&change));
            }
        }
    }

    fn all(&self) -> &[Arc<Observer>] {
        match self {
            Self::None => &[],
            Self::One(observer) => std::slice::from_ref(observer),
            Self::Groups(observers) => observers,
        }
    }
}
