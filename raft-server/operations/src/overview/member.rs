//! A member in the overview of a cluster.

use serde::Serialize;

use super::figures::Figures;
use super::host::HostFigures;
use super::node::{ListedMember, NodeOverview, Transfer};

/// One member, whether it responds or not.
#[derive(Clone, Debug, Default, Serialize)]
pub struct MemberOverview {
    #[serde(flatten)]
    pub listed: ListedMember,
    /// What it reports, without its events and its history; absent if it does not respond.
    pub overview: Option<NodeOverview>,
    /// Whether it has sent only its status, as nodes of release 0.1.0 do.
    pub is_status_only: bool,
    /// Why it has sent no overview.
    pub error: Option<String>,
    /// The time since its last response, if it has responded earlier and does not now.
    pub(crate) silent_seconds: Option<u64>,
    /// The commit index in its last response, even if it does not respond now.
    pub(crate) last_commit_index: Option<u64>,
    pub figures: Figures,
    /// The entries of the leader that it has neither acknowledged nor committed; absent for the leader.
    pub lag_entries: Option<u64>,
    /// Whether the leader has found that it needs a snapshot.
    pub(crate) needs_snapshot: bool,
    /// The snapshot that it receives.
    pub transfer: Option<Transfer>,
}

impl MemberOverview {
    /// Its groups, if it is a host and responds.
    pub fn host(&self) -> Option<&HostFigures> {
        self.overview.as_ref()?.host.as_ref()
    }

    /// Adds what the leader knows of this member.
    pub(super) fn compare_with(&mut self, leader: Option<&NodeOverview>) {
        let node = self.listed.node;
        let transfers = self.overview.iter().chain(leader).flat_map(|it| &it.transfers);
        self.transfer = transfers.copied().find(|transfer| transfer.to == node);
        let Some(leader) = leader else { return };
        if let Some(follower) = leader.followers.iter().find(|follower| follower.node == node) {
            // A new leader knows nothing of a follower until it acknowledges an entry.
            let acknowledged = Some(follower.match_index).filter(|&index| index > 0);
            let held = acknowledged.max(self.last_commit_index);
            self.lag_entries = held.map(|held| leader.log.last_index.saturating_sub(held));
            self.needs_snapshot = follower.needs_snapshot;
        }
    }
}
