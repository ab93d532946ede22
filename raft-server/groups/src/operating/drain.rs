//! Begins and ends a drain. The supervisor makes the transfers.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::{GroupId, RoleKind};
use raft_server_node::NodeHandle;
use tokio::time::{sleep, timeout};

use super::unfinished::Unfinished;
use crate::host::GroupHost;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::host";

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Draining.
impl GroupHost {
    /// Transfers all leaderships to other hosts, and waits until this host leads no group. Its members still vote, replicate
    /// and serve requests. They accept no transfer until [`resume`](Self::resume) or a restart.
    ///
    /// # Errors
    /// The groups that it still leads after `time_max`. The host keeps trying, also if the future is dropped.
    pub async fn drain(&self, time_max: Duration) -> Result<(), Unfinished> {
        self.set_draining(true);
        let parts = self.parts();
        let leads =
            || parts.scheduler.leading.load(Ordering::Relaxed) > 0 || !self.led().is_empty();
        let drained = async {
            while parts.is_draining() && leads() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(time_max, drained).await;
        Unfinished::check(self.led())
    }

    /// Ends a [drain](Self::drain). Hosts that [spread leaders](crate::GroupHostBuilder::spread_leaders) then give this host
    /// its share again.
    pub fn resume(&self) {
        self.set_draining(false);
        // An idle member would keep reporting that it is leaving.
        self.parts().watcher.slots.all().iter().for_each(|slot| slot.ring());
    }

    pub(super) fn set_draining(&self, is_draining: bool) {
        let parts = self.parts();
        if parts.scheduler.is_draining.swap(is_draining, Ordering::Relaxed) != is_draining {
            let change = if is_draining { "is draining" } else { "accepts leaderships again" };
            tracing::info!(target: TARGET, "this host {change}");
        }
        parts.operating.drain_changed.notify_one();
    }

    /// A candidate counts, because it may be the target of an earlier transfer.
    fn led(&self) -> BTreeMap<GroupId, String> {
        let mut members = self.parts().running();
        members.retain(|it| matches!(it.leadership().role, RoleKind::Leader | RoleKind::Candidate));
        let reason = |member: &NodeHandle| match member.committed_membership().full_voters().count()
        {
            _ if !self.parts().is_draining() => "the host was resumed",
            1 if member.committed_membership().has_witnesses() => {
                "this host is the only full voter, so add another one"
            }
            1 => "this host is the only voter, so add another one",
            _ => {
                "no other voter has taken over yet, so check whether they are down, lagging or draining"
            }
        };
        members.iter().map(|it| (it.identity().group, reason(it).to_owned())).collect()
    }
}
