//! Backups in the native format and in etcd's format, and recordings.

pub(super) mod copies;

mod snapshots;

use std::sync::Arc;

use super::base::Base;
use super::corruption::Corruption;
use super::layers::built_on;
use raft_server_port::admin::Saves;
use raft_server_port::budgets::Budget;

/// Snapshots for etcd that a node saves at a time. Each takes a thread, and about the size of the store on its disk.
const SNAPSHOTS_MAX: usize = 2;

/// Sends copies of the state of this member to clients.
pub(crate) struct Backups {
    base: Base,
    corruption: Arc<Corruption>,
    saves: Saves,
    snapshots: Arc<Budget>,
}
built_on!(Backups.base: Base);

impl Backups {
    pub(super) fn new(base: Base, corruption: &Arc<Corruption>) -> Self {
        Self {
            corruption: Arc::clone(corruption),
            saves: Saves::new(base.config.network.clone()),
            snapshots: Budget::new(SNAPSHOTS_MAX),
            base,
        }
    }
}
