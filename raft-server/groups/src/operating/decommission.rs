//! Takes a host out of all its groups.
//!
//! Each step follows from the plan and the membership alone, and names the version of that membership. So a decommission
//! stores nothing, continues after a crash at any step, and may run on several hosts at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use raft_core::{
    GroupId, MemberInfo, Membership, MembershipChange, MembershipRefusal, NodeId, Participation,
    PromoteWhen, ReadConsistency, Refusal,
};
use raft_server_node::{ChangeMembershipError, NodeHandle};
use tokio::time::{Instant, sleep, timeout};

use super::unfinished::Unfinished;
use crate::host::GroupHost;
use crate::unpoisoned::lock;
use crate::watch::first_voter;

/// The groups that move at a time. Each may need a snapshot.
const MOVING_MAX: usize = 32;
/// A group gives its place to the next group after so many election timeouts without a response from its leader.
const PATIENCE_ELECTION_TIMEOUTS: u32 = 10;

/// Which host leaves its groups, and which hosts replace it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decommission {
    host: NodeId,
    voters: usize,
    replacements: BTreeSet<NodeId>,
}

impl Decommission {
    /// Each group in which `host` votes ends with so many `voters`. A group that would have one fewer gets a
    /// [replacement](Self::replacements) first. A group of any other size is left unchanged, and reported.
    #[must_use]
    pub const fn new(host: NodeId, voters: usize) -> Self {
        Self { host, voters, replacements: BTreeSet::new() }
    }

    /// The hosts that may get new members, in about equal shares. One that is a learner of a group is preferred.
    #[must_use]
    pub fn replacements(mut self, hosts: impl IntoIterator<Item = NodeId>) -> Self {
        self.replacements = hosts.into_iter().collect();
        self
    }

    /// The next change of a membership that has the host.
    fn step(
        &self,
        group: GroupId,
        membership: &Membership,
        takes_members: impl Fn(NodeId) -> bool,
    ) -> Result<MembershipChange, String> {
        let (voters, wanted) = (membership.voters.len(), self.voters);
        if !membership.voters.contains(&self.host) || voters - 1 == wanted {
            return Ok(MembershipChange::Remove { node: self.host });
        }
        if voters != wanted {
            return Err(format!(
                "it has {voters} voters, so repeat with that number in place of {wanted} once no larger group remains: \
                 a group with one voter more gets no replacement"
            ));
        }
        let candidates =
            Membership::of_voters(self.replacements.difference(&membership.voters).copied());
        if let Some(node) = first_voter(group, &candidates, |it| membership.contains(it)) {
            return Ok(MembershipChange::Promote { node, when: PromoteWhen::Now });
        }
        let node = first_voter(group, &candidates, takes_members)
            .ok_or("name a replacement that is connected, does not drain, has space, and is not a voter of the group")?;
        Ok(MembershipChange::AddLearner { node, info: MemberInfo::default() })
    }
}

/// Decommissioning.
impl GroupHost {
    /// Removes the plan's host from every group of this host. If that is this host, it also [drains](Self::drain). For a host
    /// that is down, call it on each other host. It destroys no data: see
    /// [`collect_removed`](crate::GroupHostBuilder::collect_removed).
    ///
    /// A replacement votes before the old member is removed. Its host must [join](crate::Start::join) the group when it is
    /// [told of it](Self::on_unknown_group).
    ///
    /// # Errors
    /// The groups that remain after `time_max`, or that cannot move. The work stops then, or when the future is dropped.
    pub async fn decommission(
        &self,
        plan: &Decommission,
        time_max: Duration,
    ) -> Result<(), Unfinished> {
        if plan.host == self.parts().identity.node {
            self.set_draining(true);
        }
        let reasons = Mutex::new(BTreeMap::new());
        let work = async {
            let _alone = self.parts().operating.decommission.lock().await;
            let leave = |group| {
                let reasons = &reasons;
                self.leave_group(group, plan, move |reason| {
                    drop(lock(reasons).insert(group, reason))
                })
            };
            stream::iter(self.groups_with(plan.host)).for_each_concurrent(MOVING_MAX, leave).await;
            // A member that is being collected has no handle, and would count as remaining.
            while self.parts().registry.has_changes() {
                sleep(self.parts().settings.heartbeat_interval / 2).await;
            }
        };
        let _ = timeout(time_max, work).await;
        // This also finds the groups that were created meanwhile.
        let reason = |group| {
            lock(&reasons).remove(&group).unwrap_or_else(|| "its move has not ended yet".to_owned())
        };
        Unfinished::check(
            self.groups_with(plan.host).into_iter().map(|it| (it, reason(it))).collect(),
        )
    }

    /// The groups of this host that `host` is not known to have left.
    fn groups_with(&self, host: NodeId) -> Vec<GroupId> {
        let mut all = self.parts().registry.all();
        all.retain(|(_, phase)| phase.handle().is_none_or(|member| !has_left(host, member)));
        all.into_iter().map(|(group, _)| group).collect()
    }

    /// A move would count the same new voter as this, and a split needs the members that have committed it.
    async fn is_busy_shard(&self, member: &NodeHandle) -> bool {
        let group = member.identity().group;
        let Some(shards) = self.parts().unknown.shard_port().filter(|it| it.has(group)) else {
            return false;
        };
        member.read_barrier(ReadConsistency::Linearizable).await.is_err() || shards.is_busy(group)
    }

    async fn leave_group(&self, group: GroupId, plan: &Decommission, report: impl Fn(String)) {
        let parts = self.parts();
        let patience =
            parts.settings.election_timeout_min.saturating_mul(PATIENCE_ELECTION_TIMEOUTS);
        let is_connected =
            |host| host == parts.identity.node || parts.watcher.with(|it| it.is_connected(host));
        // A host that drains states that it leads the most groups. It may have been decommissioned a moment ago.
        let takes_members = |host| {
            if host == parts.identity.node {
                !parts.is_draining()
            } else {
                parts.watcher.with(|it| {
                    it.peers()
                        .any(|(peer, led)| peer == host && led.is_some_and(|it| it < u64::MAX))
                })
            }
        };
        let mut responded = Instant::now();
        while responded.elapsed() < patience {
            let Some(member) = self.group(group) else {
                return report(
                    "it is not running on this host, so recover or destroy it".to_owned(),
                );
            };
            let raft = member.status().await.raft;
            if has_left(plan.host, &member) {
                return;
            }
            if raft.membership.is_joint() || !raft.membership.contains(plan.host) {
                report("its member here waits for a membership, or was never added".to_owned());
            } else if self.is_busy_shard(&member).await {
                report("it has no quorum, or is in a split, a merge or a move: wait for that, or abort it".to_owned());
            } else {
                let change = match plan.step(group, &raft.membership, takes_members) {
                    Ok(change) => change,
                    Err(reason) => return report(reason),
                };
                match member
                    .change_membership_within(change, Some(raft.if_version()), patience)
                    .await
                {
                    Ok(_) => responded = Instant::now(),
                    Err(ChangeMembershipError::Refused(Refusal::Membership(
                        MembershipRefusal::Lagging { node, .. },
                    ))) => {
                        report(format!("host {node} has not joined it, or has not caught up yet"));
                        if is_connected(node) {
                            responded = Instant::now();
                        }
                    }
                    Err(error) => report(error.to_string()),
                }
            }
            sleep(parts.settings.heartbeat_interval / 2).await;
        }
    }
}

/// Whether this member has nothing more to do for the removal of a host.
fn has_left(host: NodeId, member: &NodeHandle) -> bool {
    let history = member.history_now();
    if history.removal.is_some() {
        return true;
    }
    let in_force = member.membership().borrow().clone();
    let is_named =
        in_force.membership.contains(host) || member.committed_membership().contains(host);
    // A member that is still joining is in no membership of its log either.
    let is_removed = history.id.is_none() && in_force.participation == Participation::Removed;
    !is_named && (host != member.identity().node || is_removed)
}
