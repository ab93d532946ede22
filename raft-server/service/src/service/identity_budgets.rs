//! What the calls of each identity may hold.

use std::sync::Arc;

use super::budgets::{Budget, ByIdentity};
use super::options::ServiceLimits;

/// Snapshots for etcd that a node saves at a time. Each takes a thread, and about the size of the store on its disk.
const SNAPSHOTS_MAX: usize = 2;
/// The recordings that are sent at a time. Each is in memory as a whole.
const RECORDINGS_MAX: usize = 2;
/// Large revisions that are being sent to the watches of one identity. Each is in memory as a whole.
const LARGE_REVISIONS_MAX: usize = 3;

/// The budgets of the services.
#[derive(Debug)]
pub(super) struct Budgets {
    pub(super) watches: ByIdentity,
    pub(super) event_bytes: ByIdentity,
    pub(super) large_revisions: ByIdentity,
    pub(super) keep_alives: ByIdentity,
    pub(super) snapshots: Arc<Budget>,
    pub(super) recordings: Arc<Budget>,
}

impl Budgets {
    pub(super) fn new(limits: &ServiceLimits) -> Self {
        Self {
            watches: ByIdentity::new(limits.watches_max),
            event_bytes: ByIdentity::new(limits.event_bytes_max),
            large_revisions: ByIdentity::new(LARGE_REVISIONS_MAX),
            keep_alives: ByIdentity::new(limits.keep_alives_max),
            snapshots: Budget::new(SNAPSHOTS_MAX),
            recordings: Budget::new(RECORDINGS_MAX),
        }
    }
}
