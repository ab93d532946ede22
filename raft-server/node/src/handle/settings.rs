//! Changes of the settings of the cluster.

use raft_core::{
    ClusterSettings, LogIndex, MembershipChange, MembershipRefusal, Refusal, Settings,
};

use super::NodeHandle;
use crate::error::ChangeMembershipError;

impl NodeHandle {
    /// Changes the settings that the cluster replicates, and returns the version of the membership
    /// that has them, once it is committed. Only the leader accepts it.
    ///
    /// `change` receives the settings in force at this node and those of the cluster, which it
    /// changes. It is called again if another change was made meanwhile, so that neither is lost;
    /// with `if_version` the change is refused then. Settings that are as requested already are a
    /// success.
    ///
    /// # Errors
    /// When the change is refused, or its outcome is unknown: [`status`](Self::status) then shows
    /// whether it was made.
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn change_settings(
        &self,
        mut change: impl FnMut(&Settings, &mut ClusterSettings) + Send,
        if_version: Option<LogIndex>,
    ) -> Result<LogIndex, ChangeMembershipError> {
        loop {
            let raft = self.status().await.raft;
            let mut settings = raft.membership.settings.clone();
            change(&raft.settings, &mut settings);
            let expected = if_version.unwrap_or_else(|| raft.if_version());
            let change = MembershipChange::UpdateSettings { settings };
            let outcome = self.change_membership(change, Some(expected)).await;
            if let Err(ChangeMembershipError::Refused(Refusal::Membership(refusal))) = &outcome {
                if let MembershipRefusal::AlreadyInForce { version } = *refusal {
                    return Ok(version);
                }
                if if_version.is_none()
                    && matches!(refusal, MembershipRefusal::VersionDiffers { .. })
                {
                    continue;
                }
            }
            return outcome;
        }
    }
}
