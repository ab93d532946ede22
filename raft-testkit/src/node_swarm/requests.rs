//! Single requests of operators, of every kind, and nodes that are replaced in several ways.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    ClusterSettings, Incarnation, LogIndex, MemberInfo, Membership, MembershipChange, NodeId,
    Priority, PromoteWhen, Status,
};
use tokio::time::sleep;

use super::inputs::NodeInputs;
use super::members::Members;
use super::operator::{Operator, promotion};
use super::plan::Admission;
use super::planned_change::{PlannedChange, RequiredVersion};

impl Operator {
    /// Requests a change once, and all nodes as voters after a time. Without that time the operator stops
    /// after the first step.
    pub(super) async fn request(
        &self,
        node: NodeId,
        change: PlannedChange,
        version: RequiredVersion,
        restored_after_millis: Option<u64>,
    ) {
        let Ok(_others_may_change) = self.voters.try_read() else { return };
        let change = self.change_of(node, change).await;
        let version = self.required(version).await;
        self.change(change, version).await;
        self.count_inputs(|inputs| {
            inputs.steps_complete += u64::from(restored_after_millis.is_some());
            inputs.steps_partial += u64::from(restored_after_millis.is_none());
        });
        if let Some(millis) = restored_after_millis {
            sleep(Duration::from_millis(millis)).await;
            self.restore_voters().await;
        }
    }

    /// Requests once for each node that does not vote that it does.
    pub(super) async fn restore_voters(&self) {
        for node in self.nodes.ids() {
            let Some(leader) = self.nodes.leader_handle() else { return };
            let membership = leader.status().await.raft.membership;
            if !membership.contains(node) {
                self.change(self.addition(node).await, None).await;
            }
            if !membership.voters.contains(&node) {
                self.change(promotion(node), None).await;
            }
        }
    }

    async fn change_of(&self, node: NodeId, change: PlannedChange) -> MembershipChange {
        match change {
            PlannedChange::AddLearner { is_named: true } => self.addition(node).await,
            PlannedChange::AddLearner { is_named: false } => {
                MembershipChange::AddLearner { node, info: MemberInfo::default() }
            }
            PlannedChange::Promote { waits: true } => promotion(node),
            PlannedChange::Promote { waits: false } => {
                MembershipChange::Promote { node, when: PromoteWhen::Now }
            }
            PlannedChange::Demote => MembershipChange::Demote { node },
            PlannedChange::Remove => MembershipChange::Remove { node },
            PlannedChange::Replace => {
                let incarnation = self.nodes.incarnation(node).await;
                MembershipChange::Replace { node, incarnation }
            }
            PlannedChange::UpdateAddresses => self.other_address(node),
            PlannedChange::SetPriority { priority } => {
                MembershipChange::SetPriority { node, priority: Priority(priority) }
            }
            PlannedChange::UpdateSettings { election_timeout_millis } => {
                let timeout = election_timeout_millis.map(Duration::from_millis);
                let mut settings = ClusterSettings::NONE;
                settings.election_timeout_min = timeout;
                settings.heartbeat_interval = timeout.map(|timeout| timeout / 5);
                MembershipChange::UpdateSettings { settings: Box::new(settings) }
            }
            PlannedChange::Set { voters, learners } => {
                let mut nodes = BTreeMap::new();
                for &node in voters.iter().chain(&learners) {
                    // Of a node that was removed, none is known.
                    let incarnation = Some(self.nodes.incarnation(node).await);
                    nodes.insert(node, MemberInfo { incarnation, ..MemberInfo::default() });
                }
                MembershipChange::Set { voters, learners, nodes }
            }
        }
    }

    /// An address that the node has not had.
    pub(super) fn other_address(&self, node: NodeId) -> MembershipChange {
        MembershipChange::UpdateAddresses {
            node,
            peer_address: format!("address-{}", self.shared.below(u64::MAX)),
            client_address: String::new(),
        }
    }

    async fn required(&self, version: RequiredVersion) -> Option<LogIndex> {
        let leader = self.nodes.leader();
        let (read_at, is_earlier) = match version {
            RequiredVersion::Any => return None,
            RequiredVersion::Present => (leader?, false),
            RequiredVersion::Earlier => (leader?, true),
            RequiredVersion::ReadAt(node) => (node, false),
        };
        let read = self.nodes.handle(read_at)?.status().await.raft;
        if is_earlier {
            self.count_inputs(|inputs| inputs.version_earlier += 1);
            return Some(LogIndex(read.membership_version.get().saturating_sub(1)));
        }
        Some(self.version_in(&read))
    }

    /// The version to require of the membership that was read.
    pub(super) fn version_in(&self, read: &Status) -> LogIndex {
        let version = read.if_version();
        self.nodes.observer().on_membership_read(version, Arc::clone(&read.membership));
        let is_committed = read.membership_version <= read.commit_index;
        self.count_inputs(|inputs| {
            inputs.version_present += u64::from(is_committed);
            inputs.version_uncommitted += u64::from(!is_committed);
        });
        version
    }

    /// A node loses its disks, and the new one is admitted in this way. It votes again at the end, unless the
    /// operator stops before that.
    pub(super) async fn replace(
        &self,
        node: NodeId,
        admission: Admission,
        down_millis: u64,
        is_promoted: bool,
    ) {
        let Ok(_others_stay_voters) = self.voters.try_write() else { return };
        self.restore_voters().await;
        if !self.all_vote().await {
            return;
        }
        let next = Incarnation(self.nodes.incarnation(node).await.get() + 1);
        if admission == Admission::Before {
            self.admit(node, next).await;
        }
        self.shared.log(format_args!("node {node} loses its disks"));
        self.shared.count(|count| count.lost_disks += 1);
        let incarnation = self.nodes.wipe(node).await;
        sleep(Duration::from_millis(down_millis)).await;
        self.nodes.start(node).await;
        if admission == Admission::InSet {
            self.change(self.set_with(node, incarnation).await, None).await;
        }
        self.admit(node, incarnation).await;
        self.count_inputs(|inputs| {
            match admission {
                Admission::After => inputs.admitted_after += 1,
                Admission::Before => inputs.admitted_before += 1,
                Admission::InSet => inputs.admitted_in_set += 1,
            }
            inputs.steps_complete += u64::from(is_promoted);
            inputs.steps_partial += u64::from(!is_promoted);
        });
        if is_promoted {
            self.make_voter(node).await;
        }
    }

    /// Requests the replacement until it is committed.
    async fn admit(&self, node: NodeId, incarnation: Incarnation) {
        self.change_until(MembershipChange::Replace { node, incarnation }, |membership| {
            membership.incarnation(node) == Some(incarnation)
        })
        .await;
    }

    /// The node is a learner in its new incarnation, and another voter becomes one, too, if a majority stays.
    async fn set_with(&self, node: NodeId, incarnation: Incarnation) -> MembershipChange {
        const VOTERS_MIN: usize = 3;
        let membership = match self.nodes.leader_handle() {
            Some(leader) => Membership::clone(&leader.status().await.raft.membership),
            None => Membership::default(),
        };
        let Membership { mut voters, mut learners, .. } = membership;
        voters.remove(&node);
        learners.insert(node);
        if voters.len() > VOTERS_MIN
            && let Some(other) = voters.pop_last()
        {
            learners.insert(other);
        }
        let info = MemberInfo { incarnation: Some(incarnation), ..MemberInfo::default() };
        MembershipChange::Set { voters, learners, nodes: BTreeMap::from([(node, info)]) }
    }

    pub(super) fn count_inputs(&self, count: impl FnOnce(&mut NodeInputs)) {
        self.shared.count(|statistics| count(&mut statistics.inputs));
    }
}
