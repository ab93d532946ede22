//! The layer for parts that propose commands.

use std::sync::Arc;

use super::layers::built_on;
use super::local::Local;
use super::proposer::Proposer;
use super::upgrade::Upgrade;

/// The parts that take a command from one runtime to the log. They check no rights.
#[derive(Clone)]
pub(crate) struct WritePath {
    pub(super) local: Local,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) upgrade: Arc<Upgrade>,
}
built_on!(WritePath.local: Local);

impl WritePath {
    pub(super) fn new(local: Local) -> Self {
        let proposer = Arc::new(Proposer::new(local.clone()));
        let upgrade = Arc::new(Upgrade { local: local.clone(), proposer: Arc::clone(&proposer) });
        Self { local, proposer, upgrade }
    }
}
