//! Backups in the native format and in etcd's format, and recordings.

pub(super) mod copies;
pub(super) mod saves;
mod snapshots;

use std::sync::Arc;

use self::saves::Saves;
use super::auth::Auth;
use super::budgets::amounts::Budget;
use super::corruption::Corruption;
use super::freshness::Freshness;
use super::readiness::Readiness;
use super::replica::Replica;

/// Snapshots for etcd that a node saves at a time. Each takes a thread, and about the size of the store on its disk.
const SNAPSHOTS_MAX: usize = 2;
/// The recordings that are sent at a time. Each is in memory as a whole.
const RECORDINGS_MAX: usize = 2;

/// Sends copies of the state of this member to clients.
pub(crate) struct Backups {
    replica: Arc<Replica>,
    readiness: Arc<Readiness>,
    auth: Arc<Auth>,
    freshness: Arc<Freshness>,
    corruption: Arc<Corruption>,
    saves: Saves,
    snapshots: Arc<Budget>,
    recordings: Arc<Budget>,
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
            recordings: Budget::new(RECORDINGS_MAX),
        }
    }
}
