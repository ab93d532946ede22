//! What operators do while the clients work and faults happen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    LogIndex, MemberInfo, Membership, MembershipChange, NodeId, PromoteWhen, ReadConsistency,
    RoleKind,
};
use raft_server_node::{ChangeMembershipError, NodeHandle};
use tokio::sync::RwLock;
use tokio::time::{sleep, timeout};

use super::inputs::count_change;
use super::members::Members;
use super::nodes::Nodes;
use super::shared::Shared;

/// Operates the cluster of a run.
pub(super) struct Operator {
    pub(super) shared: Arc<Shared>,
    pub(super) nodes: Arc<Nodes>,
    /// Held exclusively while a node has lost its disks and does not vote again. The others must not be
    /// demoted then: those that are left might not hold everything that was acknowledged.
    pub(super) voters: RwLock<()>,
}

impl Operator {
    /// How long an operator waits for a response.
    pub(super) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

    /// How long a request at any node may take.
    const FORWARDING_TIME_MAX: Duration = Duration::from_secs(1);

    pub(super) fn new(shared: &Arc<Shared>, nodes: &Arc<Nodes>) -> Self {
        Self { shared: Arc::clone(shared), nodes: Arc::clone(nodes), voters: RwLock::default() }
    }

    /// Some requests go to any node, which passes them on to its leader.
    fn forwarding_node(&self) -> Option<NodeHandle> {
        self.nodes.handle(self.nodes.ids().into_iter().find(|_| self.shared.one_in(16))?)
    }

    pub(super) async fn transfer(&self) {
        let Some(leader) = self.nodes.leader_handle() else { return };
        let transferred = match self.forwarding_node() {
            Some(node) => {
                Ok(node.transfer_leadership_within(None, Self::FORWARDING_TIME_MAX).await)
            }
            None => timeout(Self::RESPONSE_TIME_MAX, leader.transfer_leadership(None)).await,
        };
        if let Ok(Ok(to)) = transferred {
            self.shared.log(format_args!("the leadership was transferred to node {to}"));
            self.shared.count(|count| count.transfers += 1);
        }
    }

    pub(super) async fn compact(&self, node: NodeId) {
        if let Some(handle) = self.nodes.handle(node) {
            let raft = handle.status().await.raft;
            self.count_inputs(|inputs| {
                inputs.compact_changing += u64::from(raft.membership_version > raft.commit_index);
                if raft.role == RoleKind::Leader {
                    inputs.compact_leader += 1;
                } else {
                    inputs.compact_follower += 1;
                }
            });
            // A node that cannot compact now does so later by itself.
            let _ = timeout(Self::RESPONSE_TIME_MAX, handle.compact()).await;
        }
    }

    pub(super) async fn capture(&self, node: NodeId) {
        if let Some(handle) = self.nodes.handle(node) {
            let raft = handle.status().await.raft;
            self.count_inputs(|inputs| {
                inputs.capture_changing += u64::from(raft.membership_version > raft.commit_index);
                if raft.role == RoleKind::Leader {
                    inputs.capture_leader += 1;
                } else {
                    inputs.capture_follower += 1;
                }
            });
            // A node that takes a snapshot already refuses another one.
            let _ = timeout(Self::RESPONSE_TIME_MAX, handle.capture()).await;
        }
    }

    /// Makes a voter a learner for a while, or two at once.
    pub(super) async fn demote_for(&self, node: NodeId, with: Option<NodeId>, millis: u64) {
        let Ok(_others_may_demote) = self.voters.try_read() else { return };
        match with {
            None => self.change(MembershipChange::Demote { node }, None).await,
            Some(with) => self.demote_both(node, with).await,
        }
        sleep(Duration::from_millis(millis)).await;
        for node in [node].into_iter().chain(with) {
            self.change(promotion(node), None).await;
        }
    }

    async fn demote_both(&self, node: NodeId, with: NodeId) {
        let Some(leader) = self.nodes.leader_handle() else { return };
        let raft = leader.status().await.raft;
        let Membership { mut voters, mut learners, .. } = Membership::clone(&raft.membership);
        for node in [node, with] {
            if voters.len() > 1 && voters.remove(&node) {
                learners.insert(node);
            }
        }
        let change = MembershipChange::Set { voters, learners, nodes: BTreeMap::new() };
        self.change(change, Some(self.version_in(&raft))).await;
    }

    /// Removes a member for a while.
    pub(super) async fn remove_for(&self, node: NodeId, millis: u64) {
        let Ok(_others_may_demote) = self.voters.try_read() else { return };
        self.change(MembershipChange::Remove { node }, None).await;
        sleep(Duration::from_millis(millis)).await;
        self.change(self.addition(node).await, None).await;
        self.change(promotion(node), None).await;
    }

    pub(super) async fn addition(&self, node: NodeId) -> MembershipChange {
        let incarnation = Some(self.nodes.incarnation(node).await);
        let info = MemberInfo { incarnation, ..MemberInfo::default() };
        MembershipChange::AddLearner { node, info }
    }

    /// Returns when the node votes, which may have been removed before.
    pub(super) async fn make_voter(&self, node: NodeId) {
        let mut is_member = false;
        // A leader that is paused or deposed shows an old membership, in which the node may be a member.
        while !is_member {
            self.change_until(self.addition(node).await, |membership| membership.contains(node))
                .await;
            self.change_until(promotion(node), |membership| {
                is_member = membership.contains(node);
                !is_member || (membership.voters.contains(&node) && membership.outgoing.is_empty())
            })
            .await;
        }
    }

    /// Whether every node is a voter, also for each later leader.
    pub(super) async fn all_vote(&self) -> bool {
        let Some(leader) = self.nodes.leader_handle() else { return false };
        // The leader has committed an entry in its term then, so that no configuration of an earlier leader
        // can replace its own.
        let read = leader.read_barrier(ReadConsistency::Linearizable);
        if !matches!(timeout(Self::RESPONSE_TIME_MAX, read).await, Ok(Ok(_))) {
            return false;
        }
        let raft = leader.status().await.raft;
        raft.membership.voters.iter().copied().eq(self.nodes.ids())
            && raft.membership.outgoing.is_empty()
            && raft.membership_version <= raft.commit_index
    }

    /// Requests a change until the committed configuration has it.
    pub(super) async fn change_until(
        &self,
        change: MembershipChange,
        mut is_made: impl FnMut(&Membership) -> bool,
    ) {
        loop {
            if let Some(leader) = self.nodes.leader_handle() {
                let raft = leader.status().await.raft;
                if raft.membership_version <= raft.commit_index && is_made(&raft.membership) {
                    return;
                }
                // A leader does not replace itself.
                if matches!(change, MembershipChange::Replace { node, .. } if node == raft.node) {
                    self.transfer().await;
                }
            }
            self.change(change.clone(), None).await;
            sleep(self.shared.millis(10..500)).await;
            // The change may need one that has stopped because its disk failed.
            self.nodes.start_all().await;
        }
    }

    pub(super) async fn change(&self, change: MembershipChange, if_version: Option<LogIndex>) {
        let Some(leader) = self.nodes.leader_handle() else { return };
        let membership = leader.status().await.raft.membership;
        self.count_inputs(|inputs| {
            count_change(inputs, &change, &membership);
            inputs.version_none += u64::from(if_version.is_none());
        });
        let changed = if let Some(node) = self.forwarding_node() {
            let time_max = Self::FORWARDING_TIME_MAX;
            Ok(node.change_membership_within(change.clone(), if_version, time_max).await)
        } else {
            timeout(
                Self::RESPONSE_TIME_MAX,
                leader.force_membership_change(change.clone(), if_version),
            )
            .await
        };
        self.count_inputs(|inputs| match &changed {
            Ok(Ok(_)) => inputs.change_committed += 1,
            Ok(Err(ChangeMembershipError::Refused(_))) => inputs.change_refused += 1,
            Ok(Err(_)) | Err(_) => inputs.change_unknown += 1,
        });
        if let Ok(Ok(version)) = changed {
            self.shared.log(format_args!("{change:?} is committed as version {version}"));
            self.shared.count(|count| count.membership_changes += 1);
        }
    }
}

pub(super) const fn promotion(node: NodeId) -> MembershipChange {
    MembershipChange::Promote { node, when: PromoteWhen::CaughtUp }
}
