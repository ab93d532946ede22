//! Backups in the native format and in etcd's format, and recordings.

pub(super) mod copies;

mod snapshots;

use std::sync::Arc;

use super::auth::Auth;
use super::corruption::Corruption;
use super::freshness::Freshness;
use super::readiness::Readiness;
use super::replica::Replica;
use raft_server_port::admin::Saves;
use raft_server_port::budgets::Budget;

/// Snapshots for etcd that a node saves at a time. Each takes a thread, and about the size of the store on its disk.
const SNAPSHOTS_MAX: usize = 2;

/// Sends copies of the state of this member to clients.
pub(crate) struct Backups {
    replica: Arc<Replica>,
    readiness: Arc<Readiness>,
    auth: Arc<Auth>,
    freshness: Arc<Freshness>,
    corruption: Arc<Corruption>,
    saves: Saves,
    snapshots: Arc<Budget>,
}

impl Backups {
    pub(super) fn new(
        replica: &Arc<Replica>,
        readiness: &Arc<Readiness>,
        auth: &Arc<Auth>,
        freshness: &Arc<Freshness>,
        corruption: &Arc<Corruption>,
    ) -> Self {
        Self {
            replica: Arc::clone(replica),
            readiness: Arc::clone(readiness),
            auth: Arc::clone(auth),
            freshness: Arc::clone(freshness),
            corruption: Arc::clone(corruption),
            saves: Saves::new(replica.config.network.clone()),
            snapshots: Budget::new(SNAPSHOTS_MAX),
        }
    }
}
