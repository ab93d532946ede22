//! The steps of the operator. Nothing keeps it from a mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, MemberInfo, MembershipChange, NodeId, RoleKind};
use raft_server_node::NodeHandle;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::backup::Backup;
use super::directory::Directory;
use super::site::{Configuration, Member, Site};
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::operator::promotion;
use crate::node_swarm::world::AddedFaults;

/// How long the operator waits for a response.
pub(super) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);

/// Takes one step at a time.
pub(super) struct Operator {
    pub(super) site: Arc<Site>,
    /// Each has the state of every group.
    pub(super) backups: Vec<BTreeMap<GroupId, Backup>>,
    old_copies: BTreeMap<NodeId, Directory>,
    /// Held while the faults of the world happen.
    faults: Arc<Mutex<()>>,
}

impl Operator {
    pub(super) fn new(site: &Arc<Site>) -> Self {
        let (backups, old_copies, faults) = Default::default();
        Self { site: Arc::clone(site), backups, old_copies, faults }
    }

    /// Begins the faults of the world, or begins them again if all have ended.
    pub(super) fn let_faults_happen(&self, added: &AddedFaults, seed: u64) {
        if let Ok(happening) = Arc::clone(&self.faults).try_lock_owned()
            && let Some(faults) = added.cause(Arc::clone(&self.site), |it| &it.machines, seed)
        {
            tokio::spawn(async move {
                faults.await;
                drop(happening);
            });
        }
    }

    pub(super) async fn take_step(&mut self) {
        let (site, node) = (Arc::clone(&self.site), self.any_node());
        if site.setup.has_old_copies && site.shared.one_in(3) {
            return self.copy_or_put_back(node).await;
        }
        let member = Member { node, group: self.any(site.groups()).unwrap_or_default() };
        match site.shared.below(28) {
            0..3 => self.grow().await,
            3..5 => self.shrink().await,
            5..9 => self.wipe().await,
            9 => self.back_up().await,
            10..12 => self.restore().await,
            12 => self.recover(member).await,
            13..15 => self.partition(),
            15..17 => {
                site.step("stops", format_args!("switches node {node} off"));
                site.machines.crash(node);
            }
            17..20 => self.restart().await,
            20..23 => self.follow_advice().await,
            23 => self.confirm(member),
            24 => self.install_anew().await,
            _ => self.calm().await,
        }
    }

    /// Repairs the network, and waits until the nodes that run have done their duties.
    pub(super) async fn calm(&self) {
        let (site, network) = (&self.site, &self.site.machines.network);
        drop(self.faults.lock().await);
        site.step("calm phases", format_args!("connects all nodes, and waits"));
        self.links().for_each(|(from, to)| network.heal(from, to));
        network.set_conditions(Conditions::GOOD);
        if site.setup.has_old_copies {
            sleep(Duration::from_secs(3)).await;
        } else {
            site.await_duties().await;
        }
        network.set_conditions(site.setup.conditions);
    }

    /// Starts every machine that was ever set up, and restarts some that run.
    pub(super) async fn restart(&self) {
        let site = &self.site;
        let is_used = |node: &NodeId| site.state().place(*node).directory.step > 0;
        let is_due =
            |node: &NodeId| site.machines.process(*node).is_none() || site.shared.one_in(4);
        let nodes: BTreeSet<_> =
            site.machines.ids().into_iter().filter(is_used).filter(is_due).collect();
        site.step("restarts", format_args!("starts {} again", list(&nodes)));
        nodes.iter().for_each(|&node| site.machines.crash(node));
        self.start(&nodes).await;
    }

    /// Adds a machine to a group: as it is, or with an empty directory.
    pub(super) async fn grow(&self) {
        let site = &self.site;
        for group in site.groups() {
            let Some((_, leader)) = self.any_leader(group) else { continue };
            let membership = leader.membership().borrow().membership.clone();
            let others = site.machines.ids().into_iter().filter(|&node| !membership.is_voter(node));
            let Some(node) = self.any(others.take(2)) else { continue };
            let (member, is_new) =
                (Member { node, group }, site.state().place(node).directory.step == 0);
            let empties = is_new || site.shared.one_in(4);
            let how = if empties { "an empty directory" } else { "its directory" };
            site.step(
                "additions",
                format_args!("adds {member} at node {} with {how}", leader.identity().node),
            );
            if empties {
                self.install(&[node].into(), &Configuration::default()).await;
            }
            site.start(node).await;
            site.join(member).await;
            let identity = site.handle(member).map(|it| it.identity());
            let incarnation = identity.map(|it| it.incarnation).filter(|_| site.shared.one_in(2));
            let info = MemberInfo { incarnation, ..MemberInfo::default() };
            let is_mistaken = site.setup.has_witnesses && site.shared.one_in(8);
            let info =
                if site.is_witness(member) == is_mistaken { info } else { info.into_witness() };
            let asked_at = site.shared.elapsed();
            if !self.change(&leader, MembershipChange::AddLearner { node, info }).await {
                // Another leader may undo the addition, which removes the node.
                self.note_removal(&leader, member, asked_at);
            }
            self.promote(&leader, member).await;
        }
    }

    async fn shrink(&self) {
        let site = &self.site;
        let leader = self.any(site.groups()).and_then(|group| self.any_leader(group));
        let Some((Member { node: at, group }, leader)) = leader else { return };
        let members = leader.membership().borrow().membership.members();
        let Some(node) = self.any(members) else { return };
        let member = Member { node, group };
        site.step("removals", format_args!("removes {member} at node {at}"));
        let asked_at = site.shared.elapsed();
        self.change(&leader, MembershipChange::Remove { node }).await;
        self.note_removal(&leader, member, asked_at);
    }

    fn note_removal(&self, leader: &NodeHandle, member: Member, asked_at: Duration) {
        let history = leader.history_now().id;
        self.site
            .state()
            .ledger
            .removed_at
            .entry((member.node, member.group, history))
            .or_insert(asked_at);
    }

    /// Wipes some disks, and starts their machines with unchanged configurations. The others may be out of reach.
    async fn wipe(&self) {
        let site = &self.site;
        let (nodes, others) = self.split_used();
        if site.shared.one_in(3) {
            self.cut_between(&nodes);
        } else if site.shared.one_in(3) {
            site.step("stops", format_args!("switches {} off", list(&others)));
            others.iter().for_each(|&node| site.machines.crash(node));
        }
        site.step("wipes", format_args!("wipes {}", list(&nodes)));
        nodes.iter().for_each(|&node| self.lose_directory(node));
        self.start(&nodes).await;
    }

    async fn copy_or_put_back(&mut self, node: NodeId) {
        let site = &self.site;
        if let Some((node, copy)) = self.old_copies.pop_first() {
            site.step("old copies", format_args!("puts the old copy of node {node} back"));
            drop(site.exchange(node, copy));
            site.start(node).await;
        }
        site.note(format_args!("copies the directory of node {node}"));
        self.old_copies.insert(node, site.state().place(node).directory.copy());
    }

    fn confirm(&self, member: Member) {
        let Some(handle) = self.site.handle(member) else { return };
        let Some(history) = handle.history_now().id else { return };
        self.site.step("confirmations", format_args!("confirms history {history} at {member}"));
        self.site.on_confirmed(history);
        handle.confirm_history();
    }

    pub(super) fn lose_directory(&self, node: NodeId) {
        self.site.machines.crash(node);
        self.site.groups().for_each(|group| self.site.on_accident(Member { node, group }));
        drop(self.site.empty(node));
    }

    fn partition(&self) {
        self.cut_between(&self.split_used().0);
    }

    fn cut_between(&self, nodes: &BTreeSet<NodeId>) {
        self.site.step("partitions", format_args!("cuts {} off", list(nodes)));
        let crossing = self.links().filter(|(from, to)| nodes.contains(from) != nodes.contains(to));
        crossing.for_each(|(from, to)| self.site.machines.network.cut(from, to));
    }

    pub(super) async fn start(&self, nodes: &BTreeSet<NodeId>) {
        for &node in nodes {
            self.site.start(node).await;
            if self.site.shared.one_in(4) {
                sleep(self.site.shared.millis(0..1_500)).await;
            }
        }
    }

    pub(super) async fn promote(&self, leader: &NodeHandle, member: Member) {
        for _ in 0..3 {
            if self.change(leader, promotion(member.node)).await {
                let promoted = (member.node, member.group, leader.history_now().id);
                self.site.state().ledger.removed_at.remove(&promoted);
                return;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Returns whether the change is known to be made. Half of the changes are forced.
    pub(super) async fn change(&self, leader: &NodeHandle, change: MembershipChange) -> bool {
        let changed = if self.site.shared.one_in(2) {
            timeout(RESPONSE_TIME_MAX, leader.force_membership_change(change.clone(), None)).await
        } else {
            timeout(RESPONSE_TIME_MAX, leader.change_membership(change.clone(), None)).await
        };
        self.site.shared.log(format_args!("{change:?}: {changed:?}"));
        matches!(changed, Ok(Ok(_)))
    }

    /// That of any history.
    pub(super) fn any_leader(&self, group: GroupId) -> Option<(Member, NodeHandle)> {
        let leads = |handle: &NodeHandle| handle.leadership().role == RoleKind::Leader;
        self.any(
            self.site
                .running()
                .into_iter()
                .filter(|(it, handle)| it.group == group && leads(handle)),
        )
    }

    /// The first machines are used most.
    fn any_node(&self) -> NodeId {
        NodeId(1 + self.site.shared.below(if self.site.shared.one_in(4) { 5 } else { 3 }))
    }

    /// At least one machine, and the others that were ever set up.
    fn split_used(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let (site, one) = (&self.site, self.any_node());
        let is_used = |&node: &NodeId| node == one || site.state().place(node).directory.step > 0;
        let used = site.machines.ids().into_iter().filter(is_used);
        used.partition(|&node| node == one || site.shared.one_in(3))
    }

    fn links(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let nodes = || self.site.machines.ids().into_iter();
        nodes().flat_map(move |from| nodes().map(move |to| (from, to)))
    }

    pub(super) fn any<T>(&self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all: Vec<T> = all.into_iter().collect();
        let length = Some(all.len()).filter(|&length| length > 0)?;
        Some(all.swap_remove(self.site.shared.random(|prng| prng.index_below(length))))
    }
}

pub(super) fn list(nodes: &BTreeSet<NodeId>) -> String {
    format!("nodes {:?}", nodes.iter().map(|node| node.get()).collect::<Vec<_>>())
}
