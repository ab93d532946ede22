//! The machines of a run and their network, whether they run nodes or hosts of groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::{NodeThread, SnapshotOptions};
use raft_storage::MemLogStore;
use tokio::time::sleep;

use super::conditions::Conditions;
use super::disk::LogFaults;
use super::network::Network;
use super::observers::Observers;
use super::settings::has_ample_space;
use super::shared::Shared;
use crate::simulation::{Machine, Port};
use crate::trace::record::{Liveness, RecordKind};

/// They are numbered from 1.
pub(super) struct Machines {
    pub(super) shared: Arc<Shared>,
    pub(super) network: Arc<Network>,
    observers: Observers,
    machines: BTreeMap<NodeId, Arc<Machine>>,
}

impl Machines {
    pub(super) fn new(
        shared: &Arc<Shared>,
        count: u64,
        observers: Observers,
        conditions: Conditions,
    ) -> Self {
        let network = Arc::new(Network::new(observers.clone(), shared, conditions));
        tokio::spawn(Arc::clone(&network).run());
        let machine = |id| (NodeId(id), Arc::new(Machine::new(Arc::clone(shared))));
        let machines = (1..=count).map(machine).collect();
        Self { shared: Arc::clone(shared), network, observers, machines }
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn get(&self, node: NodeId) -> &Arc<Machine> {
        &self.machines[&node]
    }

    /// The log on the disk of a machine, for a process that starts. With `fails` some writes fail.
    pub(super) fn open_log(
        &self,
        node: NodeId,
        log: &MemLogStore,
        fails: bool,
    ) -> Port<MemLogStore> {
        let (machine, shared) = (Arc::clone(self.get(node)), Arc::clone(&self.shared));
        let faults = LogFaults { node, machine, shared, observers: self.observers.clone(), fails };
        Port::new(&self.get(node).with(faults), Some(log.restarted()))
    }

    /// Lets some nodes measure the free space of their disks.
    pub(super) fn measuring(
        &self,
        node: NodeId,
    ) -> impl Fn(SnapshotOptions) -> SnapshotOptions + use<> {
        move |options| if has_ample_space(node) { options.disk(0, || Ok(1 << 40)) } else { options }
    }

    /// Kills the process on a machine.
    pub(super) fn crash(&self, node: NodeId) {
        self.get(node).crash();
        self.observers.with(node).for_each(|observer| observer.on_crashed(node));
        self.network.leave(node);
    }

    /// From now on the network is good, and the clocks have the right rate.
    pub(super) fn repair(&self) {
        self.network.set_conditions(Conditions::GOOD);
        self.machines.values().for_each(|machine| machine.change_clock(Duration::ZERO, 100));
    }

    pub(super) async fn pause(&self, node: NodeId, time: Duration) {
        self.shared.log(format_args!("node {node} is paused"));
        self.shared.count(|count| count.pauses += 1);
        self.get(node).pause();
        let observers = || self.observers.with(node);
        observers().for_each(|it| it.on_liveness(node, Liveness::Blocked, RecordKind::Blocked));
        sleep(time).await;
        self.shared.log(format_args!("node {node} continues"));
        self.get(node).resume();
        observers().for_each(|it| it.on_liveness(node, Liveness::Up, RecordKind::Unblocked));
    }

    pub(super) async fn slow_disk(&self, node: NodeId, work_millis_max: u64, time: Duration) {
        self.shared.log(format_args!("the disk of node {node} takes up to {work_millis_max} ms"));
        self.shared.count(|count| count.slow_disks += 1);
        self.get(node).set_work_millis_max(work_millis_max);
        sleep(time).await;
        self.get(node).set_work_millis_max(2);
    }

    pub(super) async fn hang(&self, node: NodeId, thread: NodeThread, time: Duration) {
        self.shared.log(format_args!("{thread:?} calls of node {node} hang for {time:?}"));
        self.shared.count(|count| match thread {
            NodeThread::Log => count.hung_disks += 1,
            NodeThread::Apply => count.hung_machines += 1,
            NodeThread::Read | NodeThread::Snapshot => {}
        });
        self.get(node).hang(thread, time);
        sleep(time).await;
    }

    pub(super) async fn slow_port(
        &self,
        node: NodeId,
        thread: NodeThread,
        takes: Duration,
        time: Duration,
    ) {
        self.shared
            .log(format_args!("{thread:?} calls of node {node} take {takes:?}, for {time:?}"));
        self.get(node).slow_down(thread, takes, time);
        // The fault ends with the last slow call.
        sleep(time + takes).await;
    }

    pub(super) async fn late_offers(&self, node: NodeId, time: Duration) {
        self.shared.log(format_args!("late offers arrive at node {node} for {time:?}"));
        let until = self.shared.elapsed() + time;
        while self.shared.elapsed() < until {
            self.network.deliver_late_offers(node);
            sleep(self.shared.millis(50..500)).await;
        }
    }

    pub(super) fn change_clock(&self, node: NodeId, jump: Duration, percent: u32) {
        self.shared.log(format_args!(
            "the clock of node {node} jumps by {jump:?} and runs at {percent} %"
        ));
        self.shared.count(|count| count.clock_changes += 1);
        self.get(node).change_clock(jump, percent);
    }

    pub(super) async fn cut(&self, cuts: Vec<(NodeId, NodeId)>, time: Duration) {
        self.shared.log(format_args!("cut: {cuts:?}"));
        self.shared.count(|count| count.cuts += cuts.len() as u64);
        cuts.iter().for_each(|&(from, to)| self.network.cut(from, to));
        sleep(time).await;
        self.shared.log(format_args!("connected again: {cuts:?}"));
        cuts.iter().for_each(|&(from, to)| self.network.heal(from, to));
    }

    pub(super) async fn hold_back(&self, node: NodeId, to: &[NodeId], time: Duration) {
        self.shared.log(format_args!("held back for {time:?}: from {node} to {to:?}"));
        self.shared.count(|count| count.held_links += to.len() as u64);
        to.iter().for_each(|&other| self.network.hold_back(node, other, time));
        sleep(time).await;
    }
}
