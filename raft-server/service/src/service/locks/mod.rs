//! The services Lock and Election.

mod calls;
mod contention;
mod successors;

use std::sync::Arc;

use tokio::sync::watch;

use self::successors::Successors;
use super::auth::Auth;
use super::base::Base;
use super::keys::Keys;
use super::leases::calls::Leases;
use super::proposer::Proposer;
use super::readiness::Readiness;
use super::replica::Replica;
use super::watches::Watches;

/// Serves locks and elections with keys, leases and watches.
pub(crate) struct Locks {
    replica: Arc<Replica>,
    readiness: Arc<Readiness>,
    auth: Arc<Auth>,
    proposer: Arc<Proposer>,
    keys: Arc<Keys>,
    leases: Arc<Leases>,
    watches: Arc<Watches>,
    state: Arc<LockState>,
}

/// What the locks of all runtimes share.
#[derive(Default)]
pub(super) struct LockState {
    /// Each contender whose key may have to be withdrawn has a receiver.
    contenders: watch::Sender<()>,
    successors: Successors,
}

impl Locks {
    pub(super) fn new(
        base: &Base,
        keys: &Arc<Keys>,
        leases: &Arc<Leases>,
        watches: &Arc<Watches>,
        state: &Arc<LockState>,
    ) -> Self {
        Self {
            replica: Arc::clone(&base.replica),
            readiness: Arc::clone(&base.readiness),
            auth: Arc::clone(&base.auth),
            proposer: Arc::clone(&base.proposer),
            keys: Arc::clone(keys),
            leases: Arc::clone(leases),
            watches: Arc::clone(watches),
            state: Arc::clone(state),
        }
    }
}
