//! Children of shards that need this host before they have a member on it.
//!
//! A child has the members that its parent had at the split. Its member on a host begins only once that host has applied the
//! split, and the parent may have other members by then.

use std::collections::BTreeSet;

use raft_core::{GroupId, NodeId};
use raft_server_node::NodeHandle;
use tokio::time::{sleep, timeout};

use crate::error::GroupError;
use crate::host::GroupHost;
use crate::life::current_status;

impl GroupHost {
    /// Whether this is the member of a shard that may have yet to apply a split under an earlier membership with that host. A
    /// removed member is deleted once it has none to apply.
    pub(super) fn may_hide_child(&self, member: &NodeHandle, host: NodeId) -> bool {
        let (history, group) = (member.history_now(), member.identity().group);
        let lags = member.applied_index() < member.membership().borrow().version;
        let names_host =
            || self.parts().unknown.shard_port().is_some_and(|it| it.names(group, host));
        (lags || history.removal.is_some()) && history.id.is_some() && names_host()
    }

    /// The shards that name a host, and are not among these groups. To miss none, call it after looking at their parents.
    pub(super) fn shards_beside(&self, groups: &BTreeSet<GroupId>, host: NodeId) -> Vec<GroupId> {
        let shards = self.parts().unknown.shard_port().map(|it| it.naming(host));
        shards.into_iter().flatten().filter(|it| !groups.contains(it)).collect()
    }

    /// Returns once the removed member of a shard has applied its whole log, or is destroyed. Otherwise an entry may be a split,
    /// and only other hosts know whether that is committed.
    pub(crate) async fn until_childless(&self, group: GroupId) -> Result<(), GroupError> {
        let settings = &self.parts().settings;
        let has_applied_all = async || {
            let member = self.group(group)?;
            let last = current_status(&member).await?.last_log.index;
            member.wait_for_applied(last, settings.heartbeat_interval).await.ok()
        };
        let waiting = async {
            while !self.is_destroyed(group) && has_applied_all().await.is_none() {
                sleep(settings.heartbeat_interval / 2).await;
            }
        };
        timeout(settings.stall_timeout(), waiting).await.map_err(|_| GroupError::Busy(group))
    }
}
