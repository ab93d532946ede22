//! The health of a node, and its graceful stop.

use std::sync::atomic::Ordering;

use raft_core::{Refusal, RoleKind};

use super::node_handle::NodeHandle;
use super::retries::Attempts;
use crate::error::TransferError;
use crate::observation::health::Health;

/// These need a Tokio runtime with timers, and panic without one.
impl NodeHandle {
    /// How fit this node is to lead. Cheap: no request to the driver.
    #[must_use]
    pub fn health(&self) -> Health {
        self.shared().health.get()
    }

    /// States whether a part of the program that a leader needs does not work. The node is then
    /// [`Impaired`](Health::Impaired), and leaves the leadership to healthier voters. It still votes, stores and serves.
    pub fn set_impaired(&self, is_impaired: bool) {
        if self.shared().is_impaired.swap(is_impaired, Ordering::AcqRel) != is_impaired {
            // An idle driver has to notice it.
            self.shared().mailbox.post(|_| {});
        }
    }

    /// Stops the node so that the cluster goes on at once: [`hand_over`](Self::hand_over), and then
    /// [`shutdown`](Self::shutdown). If a healthy successor is reachable, and with
    /// [`awaits_outcomes`](raft_core::Settings::awaits_outcomes) as in [`Node::settings`](crate::Node::settings), each
    /// command at each member is applied or refused.
    pub async fn shutdown_gracefully(&self) {
        // Without a successor the others elect a leader, as after a crash.
        let _ = self.hand_over().await;
        self.shutdown().await;
    }

    /// The first half of [`shutdown_gracefully`](Self::shutdown_gracefully), for a program that finishes the requests of
    /// its clients before the shutdown. From now on the node accepts no transfer. If it leads, it transfers its
    /// leadership to the healthiest voter, and begins further attempts for two election timeouts.
    ///
    /// # Errors
    /// That of the last attempt. The node may still lead.
    pub async fn hand_over(&self) -> Result<(), TransferError> {
        self.shared().leave();
        self.transfer_to_healthiest().await
    }

    /// The transfers of [`hand_over`](Self::hand_over), for `raft-server-groups`.
    #[doc(hidden)]
    pub async fn transfer_to_healthiest(&self) -> Result<(), TransferError> {
        // A candidate may be the target of a transfer, and is about to lead.
        let may_lead = || matches!(self.leadership().role, RoleKind::Leader | RoleKind::Candidate);
        if !may_lead() {
            return Ok(());
        }
        let election_timeout = self.status().await.raft.settings.election_timeout_min;
        let mut attempts = Attempts::within(election_timeout.saturating_mul(2));
        loop {
            let Err(error) = self.transfer_leadership(None).await else { return Ok(()) };
            if !may_lead() {
                return Ok(());
            }
            let has_no_successor = error == TransferError::Refused(Refusal::NoTarget)
                && self.shared().best_health.get() == Health::Leaving;
            if has_no_successor || self.shared().mailbox.is_stopping() || !attempts.pause().await {
                return Err(error);
            }
        }
    }
}
