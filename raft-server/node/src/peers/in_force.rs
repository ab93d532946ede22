//! The configuration in force, for the handles.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use raft_core::{LogIndex, Membership, Participation};
use tokio::sync::watch;

use crate::observation::status::MembershipInForce;

/// Shares the configuration with the core. Receivers need a copy, which is made for the first one.
#[derive(Debug)]
pub(crate) struct PublishedMembership {
    known: Mutex<InForce>,
    channel: OnceLock<watch::Sender<MembershipInForce>>,
}

/// A [`MembershipInForce`] without a copy, and the last committed configuration.
#[derive(Clone, Debug)]
pub(crate) struct InForce {
    pub(crate) version: LogIndex,
    pub(crate) membership: Arc<Membership>,
    pub(crate) participation: Participation,
    pub(crate) committed: Arc<Membership>,
}

impl PublishedMembership {
    pub(crate) fn of(core: &raft_core::Node) -> Self {
        let raft_core::Status { membership_version: version, membership, participation, .. } =
            core.status();
        let committed = Arc::clone(core.committed_membership());
        Self::new(InForce { version, membership, participation, committed })
    }

    pub(super) const fn new(first: InForce) -> Self {
        Self { known: Mutex::new(first), channel: OnceLock::new() }
    }

    pub(crate) fn known(&self) -> MutexGuard<'_, InForce> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<MembershipInForce> {
        let known = self.known();
        self.channel.get_or_init(|| watch::Sender::new(known.copy())).subscribe()
    }

    /// Only the driver calls it.
    pub(super) fn change(&self, change: impl FnOnce(&mut InForce)) {
        let mut known = self.known();
        change(&mut known);
        if let Some(channel) = self.channel.get() {
            let copy = known.copy();
            drop(known);
            channel.send_replace(copy);
        }
    }
}

impl InForce {
    fn copy(&self) -> MembershipInForce {
        let Self { version, participation, .. } = *self;
        MembershipInForce {
            version,
            membership: Membership::clone(&self.membership).without_record(),
            participation,
        }
    }
}
