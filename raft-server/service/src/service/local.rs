//! The lowest layer of the services.

use std::sync::Arc;

use super::auth::Auth;
use super::layers::built_on;
use super::peers::Peers;
use super::readiness::Readiness;
use super::replica::Replica;
use super::versions::Versions;

/// The parts that propose nothing. All runtimes share them.
#[derive(Clone)]
pub(crate) struct Local {
    pub(crate) replica: Arc<Replica>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) readiness: Arc<Readiness>,
    pub(super) versions: Arc<Versions>,
    pub(crate) auth: Arc<Auth>,
}
built_on!(Local.replica: Replica);

impl Local {
    pub(super) fn new(replica: Arc<Replica>) -> Self {
        let peers = Arc::new(Peers::new(&replica));
        let readiness = Arc::new(Readiness::new(&replica));
        let versions = Arc::new(Versions::new(&replica, &peers));
        let auth = Arc::new(Auth::new(&replica, &readiness));
        Self { replica, peers, readiness, versions, auth }
    }
}
