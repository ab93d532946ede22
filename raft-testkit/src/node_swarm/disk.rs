//! The log store of a node, which crashes its process in the middle of a write now and then, or fails.

use std::sync::Arc;

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, NodeId, Persist, Recovered};
use raft_storage::MemLogStore;

use super::machine::Machine;
use super::observers::Observers;
use super::shared::{SIMULATED_FAULT, Shared};

/// One write in so many crashes the process, or fails.
const WRITES_TO_FAULT: u64 = 1_000;

/// The store of one process.
pub(super) struct FaultyLogStore {
    pub(super) node: NodeId,
    pub(super) store: MemLogStore,
    pub(super) machine: Arc<Machine>,
    pub(super) shared: Arc<Shared>,
    pub(super) observers: Observers,
    /// Whether writes fail now and then.
    pub(super) fails: bool,
}

impl FaultyLogStore {
    fn write(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.store.persist(changes)?;
        self.observers.on_durable(self.node, changes);
        Ok(())
    }
}

impl LogStore for FaultyLogStore {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.store.recover()
    }

    /// After a fault any prefix of the changes is durable.
    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        if self.machine.is_down() {
            return Err(StoreError::Poisoned(SIMULATED_FAULT.to_owned()));
        }
        if self.fails && !self.shared.faults_ended() && self.shared.one_in(WRITES_TO_FAULT) {
            let durable = self.shared.below(changes.len() as u64 + 1);
            let durable = usize::try_from(durable).unwrap_or(0);
            self.write(&changes[..durable])?;
            if matches!(self.observers, Observers::Groups(_))
                && (1..changes.len()).contains(&durable)
            {
                let observed =
                    format!("host {} keeps {durable} of {} parts", self.node, changes.len());
                self.shared.violate("a crash keeps all or nothing of a shared batch", &observed);
            }
            if self.shared.one_in(2) {
                self.shared.count(|count| count.crashes_in_writes += 1);
                self.machine.crash();
                self.observers.with(self.node).for_each(|observer| observer.on_crashed(self.node));
            } else {
                self.shared.count(|count| count.disk_failures += 1);
            }
            return Err(StoreError::Poisoned(SIMULATED_FAULT.to_owned()));
        }
        self.write(changes)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.store.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.store.reader()
    }
}
