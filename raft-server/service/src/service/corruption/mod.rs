//! The corruption check: members compare the digests of their stores, and one that differs stops serving.
//!
//! A command asks every member for a digest at its entry (`checks`). The node exchanges the digests, and the leader
//! names those that differ from the majority (`verdict`) with another command. That raises the alarm CORRUPT of the
//! member (`alarm`). Unlike an alarm that a client raises, it changes the outcome of no command.

pub(super) mod alarm;
mod checks;
mod verdict;

use std::sync::Arc;

use tokio::sync::watch;

use super::proposer::Proposer;
use super::readiness::Readiness;
use super::replica::Replica;
use super::upgrade::Upgrade;

/// Runs the check, and knows its verdict on this member.
pub(crate) struct Corruption {
    replica: Arc<Replica>,
    readiness: Arc<Readiness>,
    proposer: Arc<Proposer>,
    upgrade: Arc<Upgrade>,
    /// Whether the check has named this member. It follows the store.
    is_named: watch::Sender<bool>,
}

impl Corruption {
    pub(super) fn new(
        replica: &Arc<Replica>,
        readiness: &Arc<Readiness>,
        proposer: &Arc<Proposer>,
        upgrade: &Arc<Upgrade>,
    ) -> Self {
        Self {
            replica: Arc::clone(replica),
            readiness: Arc::clone(readiness),
            proposer: Arc::clone(proposer),
            upgrade: Arc::clone(upgrade),
            is_named: watch::Sender::new(false),
        }
    }
}
