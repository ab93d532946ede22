//! The handle through which the ports reach the parts of the services.

use std::fmt;
use std::sync::Arc;

use super::accounts::Accounts;
use super::auth::Auth;
use super::backups::Backups;
use super::compaction::Compaction;
use super::corruption::Corruption;
use super::following::Following;
use super::freshness::Freshness;
use super::gate::Gate;
use super::health::Health;
use super::keys::Keys;
use super::leases::calls::Leases;
use super::locks::Locks;
use super::maintenance::Maintenance;
use super::members::Members;
use super::parts::Parts;
use super::peers::Peers;
use super::proposer::Proposer;
use super::readiness::Readiness;
use super::replica::Replica;
use super::upgrade::Upgrade;
use super::watches::Watches;

/// The services of a node. Clones share them.
///
/// Every method fails with the [`Error`] that etcd has for the case. After one with the code `Unavailable`, a write
/// may or may not take effect.
///
/// [`Error`]: raft_server_store::etcd_types::Error
#[derive(Clone)]
pub struct Services {
    pub(super) parts: Arc<Parts>,
}

impl Services {
    pub(crate) fn replica(&self) -> &Replica {
        &self.parts.base.replica
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.parts.shared.peers
    }

    pub(crate) fn readiness(&self) -> &Readiness {
        &self.parts.base.readiness
    }

    pub(crate) fn auth(&self) -> &Auth {
        &self.parts.base.auth
    }

    pub(crate) fn proposer(&self) -> &Proposer {
        &self.parts.base.proposer
    }

    pub(crate) fn upgrade(&self) -> &Upgrade {
        &self.parts.base.upgrade
    }

    pub(crate) fn freshness(&self) -> &Freshness {
        &self.parts.base.freshness
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.parts.base.gate
    }

    pub(crate) fn members(&self) -> &Members {
        &self.parts.shared.members
    }

    pub(crate) fn corruption(&self) -> &Corruption {
        &self.parts.shared.corruption
    }

    pub(crate) fn compaction(&self) -> &Compaction {
        &self.parts.shared.compaction
    }

    pub(crate) fn health(&self) -> &Health {
        &self.parts.shared.health
    }

    pub(crate) fn keys(&self) -> &Arc<Keys> {
        &self.parts.keys
    }

    pub(crate) fn leases(&self) -> &Arc<Leases> {
        &self.parts.leases
    }

    pub(crate) fn watches(&self) -> &Arc<Watches> {
        &self.parts.watches
    }

    pub(crate) fn locks(&self) -> &Arc<Locks> {
        &self.parts.locks
    }

    pub(crate) fn accounts(&self) -> &Accounts {
        &self.parts.accounts
    }

    pub(crate) fn backups(&self) -> &Arc<Backups> {
        &self.parts.shared.backups
    }

    pub(crate) fn maintenance(&self) -> &Maintenance {
        &self.parts.maintenance
    }

    pub(crate) fn following(&self) -> &Following {
        &self.parts.following
    }
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").field("config", &self.replica().config).finish_non_exhaustive()
    }
}
