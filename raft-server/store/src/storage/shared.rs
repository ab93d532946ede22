//! The current database, which a restore replaces.

use std::sync::{Arc, PoisonError, RwLock};

use tokio::sync::watch;

use super::database::Database;

/// The current database, for the threads that read it. A read uses one database from its beginning
/// to its end; a replaced one is closed when its last read ends.
#[derive(Clone)]
pub(crate) struct SharedDatabase {
    current: Arc<RwLock<Arc<Database>>>,
    changes: watch::Sender<()>,
    changes_of_tables: watch::Sender<()>,
}

impl SharedDatabase {
    pub(crate) fn new(database: Arc<Database>) -> Self {
        let (changes, changes_of_tables) = Default::default();
        Self { current: Arc::new(RwLock::new(database)), changes, changes_of_tables }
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
