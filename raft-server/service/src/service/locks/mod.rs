//! The services Lock and Election.

mod calls;
mod contention;
mod successors;

use std::sync::Arc;

use tokio::sync::watch;

use self::successors::Successors;
use super::base::Base;
use super::keys::Keys;
use super::layers::built_on;
use super::leases::calls::Leases;
use super::watches::Watches;

/// Serves locks and elections with keys, leases and watches.
pub(crate) struct Locks {
    pub(super) base: Base,
    pub(super) keys: Arc<Keys>,
    pub(super) leases: Arc<Leases>,
    pub(super) watches: Arc<Watches>,
    pub(super) state: Arc<LockState>,
}
built_on!(Locks.base: Base);

/// What the locks of all runtimes share.
#[derive(Default)]
pub(super) struct LockState {
    /// Each contender whose key may have to be withdrawn has a receiver.
    contenders: watch::Sender<()>,
    successors: Successors,
}
