//! The parts on which the services of a runtime are built.

use std::sync::Arc;

use super::auth::Auth;
use super::freshness::Freshness;
use super::gate::Gate;
use super::gate::quota::Quota;
use super::proposer::Proposer;
use super::readiness::Readiness;
use super::replica::Replica;
use super::upgrade::Upgrade;
use super::versions::Versions;

/// A service keeps the parts that it calls.
pub(crate) struct Base {
    pub(super) replica: Arc<Replica>,
    pub(super) readiness: Arc<Readiness>,
    pub(super) versions: Arc<Versions>,
    pub(super) auth: Arc<Auth>,
    pub(super) proposer: Arc<Proposer>,
    pub(super) upgrade: Arc<Upgrade>,
    pub(super) freshness: Arc<Freshness>,
    pub(super) quota: Arc<Quota>,
    pub(super) gate: Arc<Gate>,
}
