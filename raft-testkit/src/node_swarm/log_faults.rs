//! The log of a machine crashes its process in the middle of a write now and then, or fails.

use std::sync::Arc;

use raft_core::{NodeId, Persist};

use super::observers::Observers;
use super::shared::Shared;
use crate::simulation::{Harness, Machine};

/// One write in so many crashes the process, or fails.
const WRITES_TO_FAULT: u64 = 1_000;

/// The harness of the log store of one process.
pub(super) struct LogFaults {
    pub(super) node: NodeId,
    pub(super) machine: Arc<Machine>,
    pub(super) shared: Arc<Shared>,
    pub(super) observers: Observers,
    /// Whether writes fail now and then.
    pub(super) fails: bool,
}

impl Harness for LogFaults {
    /// After a fault any prefix of the changes is durable.
    fn tears_write(&self, changes: usize) -> Option<usize> {
        if !self.fails || self.shared.faults_ended() || !self.shared.one_in(WRITES_TO_FAULT) {
            return None;
        }
        let durable = usize::try_from(self.shared.below(changes as u64 + 1)).unwrap_or(0);
        if matches!(self.observers, Observers::Groups(_)) && (1..changes).contains(&durable) {
            let observed = format!("host {} keeps {durable} of {changes} parts", self.node);
            self.shared.violate("a crash keeps all or nothing of a shared batch", &observed);
        }
        Some(durable)
    }

    fn on_torn_write(&self) {
        if self.shared.one_in(2) {
            self.shared.count(|count| count.crashes_in_writes += 1);
            self.machine.crash();
            self.observers.with(self.node).for_each(|observer| observer.on_crashed(self.node));
        } else {
            self.shared.count(|count| count.disk_failures += 1);
        }
    }

    fn on_durable(&self, changes: &[Persist]) {
        self.observers.on_durable(self.node, changes);
    }
}
