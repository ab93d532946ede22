//! The faults of machines and of their network, whatever runs on them.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::{NodeHandle, NodeThread};
use tokio::time::sleep;

use super::conditions::Conditions;
use super::machines::Machines;
use super::plan::Fault;
use crate::simulation::{Damage, Machine};
use crate::trace::record::{Liveness, RecordKind};

impl Machines {
    /// From now on the network is good, and the clocks have the right rate.
    pub(super) fn repair(&self) {
        self.network.set_conditions(Conditions::GOOD);
        self.repair_clocks();
    }

    pub(super) fn repair_clocks(&self) {
        self.ids().into_iter().for_each(|node| self.get(node).change_clock(Duration::ZERO, 100));
    }

    /// Causes a fault of a machine or of the network, and returns when it has ended. Returns any other fault at once:
    /// it concerns the program on the machine.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller decides on the others")]
    pub(super) async fn cause(&self, node: NodeId, fault: Fault) -> Option<Fault> {
        self.shared.log(format_args!("node {node}: {fault:?}"));
        self.record(node, &fault);
        let time = Duration::from_millis;
        match fault {
            Fault::Pause { millis } => self.pause(node, time(millis)).await,
            Fault::Cut { to, both_directions, millis } => {
                self.cut(node, &to, both_directions, millis).await
            }
            Fault::HoldBack { to, millis } => {
                self.shared.count(|count| count.held_links += to.len() as u64);
                to.iter().for_each(|&other| self.network.hold_back(node, other, time(millis)));
                sleep(time(millis)).await;
            }
            Fault::Network { conditions } => self.network.set_conditions(conditions),
            Fault::LateOffers { millis } => self.late_offers(node, time(millis)).await,
            Fault::CorruptTransfers { millis } => {
                self.network.corrupt_transfers(node, time(millis));
                sleep(time(millis)).await;
            }
            other => return self.get(node).cause(other).await,
        }
        None
    }

    pub(super) async fn cut(
        &self,
        node: NodeId,
        to: &[NodeId],
        both_directions: bool,
        millis: u64,
    ) {
        let mut cuts: Vec<_> = to.iter().map(|&other| (node, other)).collect();
        if both_directions {
            cuts.extend(to.iter().map(|&other| (other, node)));
        }
        self.shared.log(format_args!("cut: {cuts:?}"));
        self.shared.count(|count| count.cuts += cuts.len() as u64);
        cuts.iter().for_each(|&(from, to)| self.network.cut(from, to));
        sleep(Duration::from_millis(millis)).await;
        self.shared.log(format_args!("connected again: {cuts:?}"));
        cuts.iter().for_each(|&(from, to)| self.network.heal(from, to));
    }

    /// Damages the snapshots of entries that a member has applied. It restores none of these, so it has no reason to stop.
    pub(super) async fn damage_snapshots(&self, member: &NodeHandle, damage: Damage) {
        // Taken before the wait: a later process may have applied less.
        let (node, snapshots) = (member.identity().node, self.snapshots(member.identity()));
        let applied = member.status().await.raft.applied_index;
        if let Some(snapshots) = snapshots.upgrade() {
            self.shared.log(format_args!("snapshots of node {node} up to {applied}: {damage:?}"));
            snapshots.damage(applied, damage);
        }
    }

    async fn pause(&self, node: NodeId, time: Duration) {
        self.shared.count(|count| count.pauses += 1);
        self.get(node).pause();
        let observers = || self.observers.with(node);
        observers().for_each(|it| it.on_liveness(node, Liveness::Blocked, RecordKind::Blocked));
        sleep(time).await;
        self.shared.log(format_args!("node {node} continues"));
        self.get(node).resume();
        observers().for_each(|it| it.on_liveness(node, Liveness::Up, RecordKind::Unblocked));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others count where they take effect")]
    fn record(&self, node: NodeId, fault: &Fault) {
        match *fault {
            Fault::SlowDisk { .. } => self.shared.count(|count| count.slow_disks += 1),
            Fault::HangDisk { .. } => self.shared.count(|count| count.hung_disks += 1),
            Fault::HangMachine { .. } => self.shared.count(|count| count.hung_machines += 1),
            Fault::Clock { .. } => self.shared.count(|count| count.clock_changes += 1),
            Fault::FullDisk { free_bytes, .. } => {
                self.observers.with(node).for_each(|it| it.on_little_space(node, free_bytes));
            }
            _ => {}
        }
    }

    async fn late_offers(&self, node: NodeId, time: Duration) {
        let until = self.shared.elapsed() + time;
        while self.shared.elapsed() < until {
            self.network.deliver_late_offers(node);
            sleep(self.shared.millis(50..500)).await;
        }
    }
}

impl Machine {
    /// Causes a fault of this machine's clock, threads or disk, and returns when it has ended. Returns any other fault at
    /// once. Calls that fail and a full disk reach only the stores of the kit's own runs.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller decides on the others")]
    pub async fn cause(&self, fault: Fault) -> Option<Fault> {
        let time = Duration::from_millis;
        match fault {
            Fault::SlowDisk { work_millis_max, millis } => {
                let set = |is_on| self.set_work_millis_max(if is_on { work_millis_max } else { 2 });
                lasting(millis, set).await;
            }
            Fault::HangDisk { millis } => hang(self, NodeThread::Log, time(millis)).await,
            Fault::HangMachine { millis } => hang(self, NodeThread::Apply, time(millis)).await,
            Fault::SlowMachine { work_millis_min, millis } => {
                slow_down(self, NodeThread::Apply, time(work_millis_min), time(millis)).await;
            }
            Fault::SlowSnapshotStore { work_millis_min, millis } => {
                slow_down(self, NodeThread::Snapshot, time(work_millis_min), time(millis)).await;
            }
            Fault::FailNext { call, millis } => {
                self.faults().failing.push(call);
                sleep(time(millis)).await;
                self.faults().failing.retain(|&failing| failing != call);
            }
            Fault::FullDisk { free_bytes, millis } => {
                lasting(millis, |is_on| self.faults().free_bytes = is_on.then_some(free_bytes))
                    .await;
            }
            Fault::ReportAgain { millis } => {
                lasting(millis, |is_on| self.faults().repeats_reports = is_on).await;
            }
            Fault::Clock { jump_millis, percent } => self.change_clock(time(jump_millis), percent),
            other => return Some(other),
        }
        None
    }
}

async fn hang(machine: &Machine, thread: NodeThread, time: Duration) {
    machine.hang(thread, time);
    sleep(time).await;
}

/// Turns a fault on, and off after so many milliseconds.
async fn lasting(millis: u64, set: impl Fn(bool)) {
    set(true);
    sleep(Duration::from_millis(millis)).await;
    set(false);
}

async fn slow_down(machine: &Machine, thread: NodeThread, takes: Duration, time: Duration) {
    machine.slow_down(thread, takes, time);
    // The fault ends with the last slow call.
    sleep(time + takes).await;
}
