//! The snapshot stores of a process, on its simulated machine.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use raft_core::ports::{SnapshotError, SnapshotStore};
use raft_core::{GroupId, Identity, Incarnation};
use raft_storage::{MemSnapshotStores, SnapshotStores};

use crate::simulation::{Machine, Snapshots};

/// The stores of one process. Clones are the same stores.
#[derive(Clone)]
pub(super) struct OpenSnapshots {
    machine: Arc<Machine>,
    stores: Arc<MemSnapshotStores>,
    open: Arc<Mutex<OpenStores>>,
}

type OpenStores = BTreeMap<(GroupId, Incarnation), Weak<Snapshots>>;

impl OpenSnapshots {
    pub(super) fn new(machine: &Arc<Machine>, stores: MemSnapshotStores) -> Self {
        Self { machine: Arc::clone(machine), stores: Arc::new(stores), open: Arc::default() }
    }

    /// The store of a member, for as long as a part of the process has it.
    pub(super) fn of(&self, member: Identity) -> Weak<Snapshots> {
        self.open().get(&(member.group, member.incarnation)).cloned().unwrap_or_default()
    }

    fn open(&self) -> MutexGuard<'_, OpenStores> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SnapshotStores for OpenSnapshots {
    /// A member that starts finds no damage: it may need a snapshot.
    fn of_group(
        &self,
        group: GroupId,
        incarnation: Incarnation,
    ) -> Result<Arc<dyn SnapshotStore>, SnapshotError> {
        let store = Snapshots::new(&self.machine, self.stores.of_group(group, incarnation)?);
        self.open().insert((group, incarnation), Arc::downgrade(&store));
        Ok(store)
    }

    fn remove(&self, group: GroupId, incarnation: Incarnation) -> Result<(), SnapshotError> {
        self.open().remove(&(group, incarnation));
        self.stores.remove(group, incarnation)
    }

    fn list(&self) -> Result<Vec<(GroupId, Incarnation)>, SnapshotError> {
        self.stores.list()
    }
}
