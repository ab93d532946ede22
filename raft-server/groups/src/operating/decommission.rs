//! Takes a host out of all its groups.
//!
//! It chooses the successors, and the [`Replacement`] changes the memberships. A decommission stores nothing, continues after a
//! crash at any step, and may run on several hosts at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use raft_core::{GroupId, Membership, NodeId, Participation, ReadConsistency};
use raft_server_node::NodeHandle;
use tokio::time::{Instant, sleep, timeout};

use super::unfinished::Unfinished;
use crate::connections::{Note, ShardPort};
use crate::host::GroupHost;
use crate::replacement::{Next, Replacement, Successor};
use crate::unpoisoned::lock;
use crate::watch::first_voter;

/// The groups that move at a time. Each may need a snapshot.
const MOVING_MAX: usize = 32;
/// A group gives its place to the next group after so many election timeouts without a response from its leader.
const PATIENCE_ELECTION_TIMEOUTS: u32 = 10;

const NOT_ENDED: &str = "its move has not ended yet";
const NO_REPLACEMENT: &str = "name a replacement that is connected, does not drain, has space, and is not a voter of the group, or let the group shrink";
const NOT_RUNNING: &str = "it is not running on this host, so recover it; its data may be the last copy: destroy it only once another member has committed a write";
const BUSY_SHARD: &str = "it is in a split or a merge: wait for that, or abort it";

/// Which host leaves its groups, and which hosts replace it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decommission {
    host: NodeId,
    voters_min: Option<usize>,
    replacements: BTreeSet<NodeId>,
}

/// Why a group still has the host.
enum Obstacle {
    /// The group makes progress, or waits for a host that is connected.
    Moving(String),
    /// The group may have no quorum.
    Waiting(String),
    /// Only the operator can help.
    Lasting(&'static str),
}

impl Decommission {
    /// Each group in which `host` votes keeps its number of voters, so it needs a [replacement](Self::replacements).
    #[must_use]
    pub const fn new(host: NodeId) -> Self {
        Self { host, voters_min: None, replacements: BTreeSet::new() }
    }

    /// A group that keeps at least so many `voters` without the host gets no replacement.
    #[must_use]
    pub fn shrink_to(mut self, voters: impl Into<Option<usize>>) -> Self {
        self.voters_min = voters.into();
        self
    }

    /// The hosts that may get new members, in about equal shares. One that is a learner of a group is preferred.
    #[must_use]
    pub fn replacements(mut self, hosts: impl IntoIterator<Item = NodeId>) -> Self {
        self.replacements = hosts.into_iter().collect();
        self
    }

    /// The new voter of a membership that has the host; `None` if it needs none.
    fn successor(
        &self,
        group: GroupId,
        membership: &Membership,
        takes_members: impl Fn(NodeId) -> bool,
    ) -> Result<Option<NodeId>, Obstacle> {
        let voters = &membership.voters;
        if !voters.contains(&self.host) || self.voters_min.is_some_and(|it| voters.len() > it) {
            return Ok(None);
        }
        let is_witness = membership.is_witness(self.host);
        let fits =
            |&it: &NodeId| !membership.contains(it) || membership.is_witness(it) == is_witness;
        let candidates =
            Membership::of_voters(self.replacements.difference(voters).copied().filter(fits));
        let learner = first_voter(group, &candidates, |it| membership.contains(it));
        let node = learner.or_else(|| first_voter(group, &candidates, takes_members));
        node.map(Some).ok_or(Obstacle::Lasting(NO_REPLACEMENT))
    }
}

/// Decommissioning.
impl GroupHost {
    /// Removes the plan's host from every group of this host. If that is this host, it also [drains](Self::drain). For a host
    /// that is down, call it on each other host. It destroys no data: see
    /// [`collect_removed`](crate::GroupHostBuilder::collect_removed).
    ///
    /// A replacement catches up before the old member is removed. Its host must [join](crate::Start::join) an ordinary group
    /// when it is [told of it](Self::on_unknown_group). A shard [moves](crate::shards::Shards::move_member) its member.
    /// A witness is replaced by a witness, and a priority passes to the replacement. A leader first transfers its leadership.
    ///
    /// # Errors
    /// The groups that remain after `time_max`, or that cannot move. The work stops then, or when the future is dropped,
    /// but shards finish the moves that they have begun.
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
            let reasons = &reasons;
            let leave = |group| {
                self.leave_group(group, plan, move |it| drop(lock(reasons).insert(group, it)))
            };
            // Further passes find the groups that had to wait, and those that this host has joined as a replacement.
            loop {
                let mut groups = self.groups_with(plan.host);
                groups.retain(|it| !matches!(lock(reasons).get(it), Some(Obstacle::Lasting(_))));
                if groups.is_empty() {
                    break;
                }
                stream::iter(groups).for_each_concurrent(MOVING_MAX, leave).await;
                sleep(self.parts().settings.heartbeat_interval / 2).await;
            }
        };
        let _ = timeout(time_max, work).await;
        let reason = |group| match lock(&reasons).remove(&group) {
            Some(Obstacle::Moving(reason) | Obstacle::Waiting(reason)) => reason,
            Some(Obstacle::Lasting(reason)) => reason.to_owned(),
            None => NOT_ENDED.to_owned(),
        };
        Unfinished::check(
            self.groups_with(plan.host).into_iter().map(|it| (it, reason(it))).collect(),
        )
    }

    /// The groups of this host that `host` is not known to have left.
    fn groups_with(&self, host: NodeId) -> Vec<GroupId> {
        let mut all = self.parts().registry.all();
        let known = all.iter().map(|it| it.0).collect();
        all.retain(|(_, phase)| phase.handle().is_none_or(|member| !self.has_left(host, member)));
        all.into_iter().map(|(group, _)| group).chain(self.shards_beside(&known, host)).collect()
    }

    fn shards_with(&self, group: GroupId) -> Option<Arc<dyn ShardPort>> {
        self.parts().unknown.shard_port().filter(|it| it.has(group))
    }

    async fn leave_group(&self, group: GroupId, plan: &Decommission, report: impl Fn(Obstacle)) {
        let settings = &self.parts().settings;
        let patience = settings.election_timeout_min.saturating_mul(PATIENCE_ELECTION_TIMEOUTS);
        let (mut responded, mut replacement) = (Instant::now(), Replacement::default());
        while responded.elapsed() < patience {
            let Some(member) = self.group(group) else {
                // It may be starting or being collected, and other hosts can move a shard that has stopped here.
                let stays =
                    self.parts().registry.is_stored(group) && self.shards_with(group).is_none();
                return report(if stays {
                    Obstacle::Lasting(NOT_RUNNING)
                } else {
                    waiting(NOT_RUNNING)
                });
            };
            if self.has_left(plan.host, &member) {
                return;
            }
            let stepped = self.take_step(&member, plan, &mut replacement, patience).await;
            let obstacle = stepped.err().unwrap_or_else(|| Obstacle::Moving(NOT_ENDED.to_owned()));
            match obstacle {
                Obstacle::Moving(_) => responded = Instant::now(),
                Obstacle::Waiting(_) => {}
                Obstacle::Lasting(_) => return report(obstacle),
            }
            report(obstacle);
            sleep(settings.heartbeat_interval / 2).await;
        }
    }

    async fn take_step(
        &self,
        member: &NodeHandle,
        plan: &Decommission,
        replacement: &mut Replacement,
        time_max: Duration,
    ) -> Result<(), Obstacle> {
        let (group, raft) = (member.identity().group, member.status().await.raft);
        let (membership, shards) = (&raft.membership, self.shards_with(group));
        member
            .leadership()
            .leader
            .ok_or_else(|| waiting("it has no quorum, or its member here was never admitted"))?;
        let successor = plan.successor(group, membership, |it| self.takes_members(it));
        // A split needs the members that have committed it. A move names its version, and must begin under overload too.
        if shards.is_some() && !matches!(successor, Ok(Some(_))) {
            member.read_barrier(ReadConsistency::Linearizable).await.map_err(waiting)?;
        }
        if let Some(shards) = shards.as_ref().filter(|it| it.is_busy(group)) {
            let to = shards.destination(group).ok_or_else(|| waiting(BUSY_SHARD))?;
            let abort = shards.abort_command(group, plan.host).ok_or_else(|| self.lagging(to))?;
            return member.propose_within(abort, time_max).await.map(drop).map_err(waiting);
        }
        if membership.is_joint() || !membership.contains(plan.host) {
            return Err(waiting("its member here waits for a membership, or was never added"));
        }
        let to = successor?;
        if let Some((to, shards)) = to.zip(shards) {
            let begin =
                shards.move_command(group, plan.host, to).ok_or_else(|| waiting(NOT_ENDED))?;
            return member.propose_within(begin, time_max).await.map(drop).map_err(waiting);
        }
        let (parts, to) =
            (self.parts(), to.map(|node| Successor { node, votes: true, incarnation: None }));
        match replacement.next(parts, (group, &raft), plan.host, to) {
            Next::Probe(host) => {
                if host != parts.identity.node {
                    let _ = parts.watcher.wires.send_note(host, &Note::Probe(group));
                }
                Err(self.lagging(host))
            }
            Next::Transfer(to) => {
                let time_max = parts.settings.election_timeout_min;
                let transfer = member.transfer_leadership_within(to, time_max);
                transfer.await.map(drop).map_err(waiting)
            }
            Next::Change(change) => {
                let version = Some(raft.if_version());
                let changed = member.change_membership_within(change, version, time_max);
                changed.await.map(drop).map_err(waiting)
            }
        }
    }

    fn lagging(&self, host: NodeId) -> Obstacle {
        let parts = self.parts();
        if host == parts.identity.node || parts.watcher.with(|it| it.is_connected(host)) {
            Obstacle::Moving(format!("host {host} has not joined it, or has not caught up yet"))
        } else {
            waiting(format!("it moves to host {host}: start that host, or decommission it"))
        }
    }

    /// Release 0.1.2 answers no probe.
    fn takes_members(&self, host: NodeId) -> bool {
        let parts = self.parts();
        let answers = host == parts.identity.node || !parts.watcher.peer_space.is_unstated_by(host);
        answers && parts.accepts_load(host)
    }

    /// Whether this member has nothing more to do for the removal of a host.
    fn has_left(&self, host: NodeId, member: &NodeHandle) -> bool {
        let history = member.history_now();
        if history.removal.is_some() {
            return !self.may_hide_child(member, host);
        }
        let group = member.identity().group;
        if self.shards_with(group).is_some_and(|it| it.destination(group) == Some(host)) {
            return false;
        }
        let in_force = member.membership().borrow().clone();
        let is_named =
            in_force.membership.contains(host) || member.committed_membership().contains(host);
        // A member that is still joining is in no membership of its log either.
        let is_removed = history.id.is_none() && in_force.participation == Participation::Removed;
        !is_named
            && (host != member.identity().node || is_removed)
            && !self.may_hide_child(member, host)
    }
}

fn waiting(reason: impl ToString) -> Obstacle {
    Obstacle::Waiting(reason.to_string())
}
