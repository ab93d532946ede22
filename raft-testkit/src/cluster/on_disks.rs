//! A cluster whose state machines have files.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use raft_core::ports::StateMachine;
use raft_storage::MemLogStore;

use super::sim_cluster::Cluster;
use crate::machine_disks::{MachineDisks, MachineOnDisk};

impl<M: StateMachine> Cluster<MachineOnDisk<M>> {
    /// A cluster of `size` voters whose state machines `open` opens, each in a directory of its own. A crash
    /// loses what a state machine has not reported as durable ([`MachineDisks`]), and [`Cluster::wipe`]
    /// everything. The logs are in memory.
    ///
    /// # Panics
    /// If `size` is zero. A start of a node panics if `open` fails.
    #[must_use]
    pub fn on_disks<E: Into<Box<dyn Error + Send + Sync>>>(
        size: usize,
        open: impl Fn(&Path) -> Result<M, E> + Send + Sync + 'static,
    ) -> Self {
        let disks = Arc::new(MachineDisks::default());
        let wiped = Arc::clone(&disks);
        let machine = move |node| {
            let opened = disks.open(node, &open);
            opened.unwrap_or_else(|error| panic!("node {node} opens no state machine: {error}"))
        };
        // A node gets a new store only with a new disk.
        let store = move |node| {
            wiped.wipe(&node);
            MemLogStore::new()
        };
        Self::with(size, machine, store).reopening(|_, store| store.restarted())
    }
}
