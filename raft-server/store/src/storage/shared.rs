//! The current database, which a restore replaces.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use tokio::sync::watch;

use super::database::Database;
use super::operation_counts::OperationCounts;
use crate::format::memory_bounds::MemoryBounds;

/// The current database, for the threads that read it. A read uses one database from its beginning
/// to its end; a replaced one is closed when its last read ends.
#[derive(Clone)]
pub(crate) struct SharedDatabase {
    current: Arc<RwLock<Arc<Database>>>,
    changes: watch::Sender<()>,
    changes_of_tables: watch::Sender<()>,
    operations: Arc<Mutex<OperationCounts>>,
    permits_values_apart: Arc<AtomicBool>,
    budget_bytes: Arc<AtomicU64>,
}

impl SharedDatabase {
    pub(crate) fn new(database: Arc<Database>) -> Self {
        let (changes, changes_of_tables, operations, permits_values_apart) = Default::default();
        Self {
            current: Arc::new(RwLock::new(database)),
            changes,
            changes_of_tables,
            operations,
            permits_values_apart,
            budget_bytes: Arc::new(AtomicU64::new(MemoryBounds::FULL_BUDGET_BYTES)),
        }
    }

    pub(crate) fn set_budget(&self, bytes: u64) {
        self.budget_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn memory_bounds(&self) -> MemoryBounds {
        MemoryBounds::of_budget(self.budget_bytes.load(Ordering::Relaxed))
    }

    pub(crate) fn permit_values_apart(&self) {
        self.permits_values_apart.store(true, Ordering::Relaxed);
    }

    pub(crate) fn permits_values_apart(&self) -> bool {
        self.permits_values_apart.load(Ordering::Relaxed)
    }

    /// The counts of all databases so far.
    pub(crate) fn operations(&self) -> MutexGuard<'_, OperationCounts> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current database. Does not wait for the disk or for reads.
    pub(crate) fn get(&self) -> Arc<Database> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the current database.
    pub(crate) fn replace(&self, database: Arc<Database>) {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        let replaced = std::mem::replace(&mut *current, database);
        drop(current);
        // If this closes the database, it does so outside the lock.
        drop(replaced);
        self.notify();
        self.changes_of_tables.send_replace(());
    }

    /// A receiver that is notified after each write of an upgraded store, and after a restore.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The same without the writes that leave the tables as they are.
    pub(crate) fn subscribe_to_tables(&self) -> watch::Receiver<()> {
        self.changes_of_tables.subscribe()
    }

    pub(crate) fn notify(&self) {
        self.changes.send_replace(());
        if self.get().take_change_of_tables() {
            self.changes_of_tables.send_replace(());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::etcd_types::etcd::Empty;
    use crate::etcd_types::store::Member;
    use crate::etcd_types::store::command::Op;
    use crate::test_store::TestStore;

    #[test]
    fn write_of_a_key_notifies_no_receiver_for_the_tables() {
        let mut store = TestStore::new();
        store.run_etcd(Op::Begin(Empty {}));
        let receivers = [store.reader().subscribe(), store.reader().subscribe_to_tables()];
        let have_changed = || receivers.each_ref().map(|it| it.has_changed().unwrap());
        store.put("a", "1");
        assert_eq!(have_changed(), [true, false]);
        store.run_etcd(Op::Publish(Member { node: 1, ..Member::default() }));
        assert_eq!(have_changed(), [true, true]);
    }
}
