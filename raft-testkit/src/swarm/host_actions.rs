//! Random inputs as hosts and operators give them, besides single commands: batches, commands around the
//! limit of their size, and changes of the membership that are refused or change nothing important.

use bytes::Bytes;
use raft_core::{
    ClusterSettings, Incarnation, MemberInfo, MembershipChange, NodeId, PromoteWhen,
    ReadConsistency, RoleKind,
};

use super::plan::Frequency;
use super::run::Run;
use crate::network::slot_of;

impl Run {
    /// One of these inputs at a leader, or at any node.
    pub(super) fn host_input(&mut self) {
        let leader = self.random_leader().filter(|_| !self.prng.one_in(3));
        let node = leader.unwrap_or_else(|| self.random_node());
        match self.prng.below(5) {
            0 => self.batch_of_commands(node),
            1 => self.command_around_the_limit(node),
            2 => {
                let consistency =
                    *self.prng.pick(&[ReadConsistency::Linearizable, ReadConsistency::Leased]);
                self.cluster.read_batch(node, 3, consistency);
            }
            3 => {
                let accepts = self.prng.one_in(2);
                self.cluster.accept_forwarded(node, accepts);
            }
            _ => self.unusual_change(node),
        }
    }

    fn batch_of_commands(&mut self, node: u64) {
        let count = self.prng.below(4) + 2;
        let amounts: Vec<u64> = (0..count).map(|_| self.prng.below(1 << 40)).collect();
        let commands: Vec<Bytes> =
            amounts.into_iter().map(|amount| format!("add {amount}").into()).collect();
        let requests = self.cluster.propose_batch(node, &commands);
        if self.cluster.status(node).role == RoleKind::Follower {
            self.follower_commands.extend(requests);
        }
    }

    /// The state machine ignores the content.
    fn command_around_the_limit(&mut self, node: u64) {
        let bytes_max = self.cluster.status(node).settings.limits.command_bytes_max;
        // Only runs with a small limit have large commands: the others would only take time.
        let around = if bytes_max <= 1_000 { bytes_max } else { 1 };
        let length = *self.prng.pick(&[0, around - 1, around, around + 1]);
        self.cluster.propose(node, "x".repeat(usize::try_from(length).unwrap_or_default()));
    }

    fn unusual_change(&mut self, leader: u64) {
        let node = self.random_node();
        let status = &self.cluster.nodes[slot_of(NodeId(leader))].status;
        let (version, membership) = (status.membership_version.get(), status.membership.clone());
        let if_version = *self.prng.pick(&[None, Some(version), Some(version + 1)]);
        let node = NodeId(node);
        let is_learner = membership.learners.contains(&node);
        // A learner whose incarnation is not known is not protected from the loss of its disk.
        let may_add = membership.contains(node) || self.plan.wipes == Frequency::Never;
        let change = match self.prng.below(7) {
            0 if may_add => MembershipChange::AddLearner {
                node,
                info: MemberInfo { incarnation: None, ..self.cluster.info_of(node.get()) },
            },
            1 if !is_learner => MembershipChange::Promote { node, when: PromoteWhen::Now },
            2 if !membership.voters.contains(&node) => MembershipChange::Demote { node },
            3 if !membership.contains(node) => MembershipChange::Remove { node },
            4 if membership.incarnation(node).is_some() => {
                MembershipChange::Replace { node, incarnation: Incarnation(1) }
            }
            // Followers that do not know of the limit forward larger commands.
            5 => {
                let command_bytes_max = *self.prng.pick(&[Some(10), None]);
                let settings = (*membership.settings).clone();
                let settings = Box::new(ClusterSettings { command_bytes_max, ..settings });
                MembershipChange::UpdateSettings { settings }
            }
            _ => MembershipChange::UpdateAddresses {
                node,
                peer_address: format!("peer:{}", self.prng.below(10)),
                client_address: "client:1".to_owned(),
            },
        };
        self.cluster.change_membership_if(leader, change, if_version);
    }
}
