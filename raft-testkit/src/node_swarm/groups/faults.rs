//! The faults of hosts and of single groups, and the operator that replaces lost members.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{MembershipChange, NodeId, ReadConsistency};
use raft_server_groups::{GroupError, Start};
use raft_server_node::NodeHandle;
use raft_storage::SnapshotStores;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::group::Group;
use super::hosts::{GroupMembers, Hosts};
use crate::node_swarm::members::Members;
use crate::node_swarm::operator::promotion;
use crate::node_swarm::plan::{Fault, PlannedFault};
use crate::node_swarm::snapshot_plans::{port_fault, snapshot_fault};
use crate::simulation::Damage;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(3);
/// The clients of a flood.
const FLOOD_CLIENTS: u64 = 24;
/// The floods and compactions between a tombstone and a restart.
const CLEANING_ROUNDS: usize = 4;

/// Causes faults for this time, and returns when all have ended.
pub(super) async fn cause_faults(hosts: &Arc<Hosts>, time: Duration) {
    let (world, mut lasting) = (&hosts.world, JoinSet::new());
    for (node, disk) in hosts.disks.clone() {
        let hosts = Arc::clone(hosts);
        tokio::spawn(disk.run_short(node, Arc::clone(world), move || hosts.count("full disks", 1)));
    }
    while world.elapsed() < time {
        sleep(world.millis(0..2_500)).await;
        let group = world.random(|prng| Arc::clone(prng.pick(&hosts.groups)));
        let node = NodeId(1 + world.below(group.size));
        let target = Target { hosts: Arc::clone(hosts), node, group, time: world.millis(0..5_000) };
        // One at a time: a group survives the loss of one member only.
        match world.below(20) {
            0 => target.lose_disk().await,
            1 | 2 => target.destroy().await,
            kind => drop(lasting.spawn(target.run(kind))),
        }
    }
    lasting.join_all().await;
}

/// Causes these faults at their times, and returns when all have ended. Those of a member concern group 0.
pub(super) async fn carry_out(hosts: &Arc<Hosts>, faults: &[PlannedFault]) {
    let mut lasting = JoinSet::new();
    for PlannedFault { at_millis, node, fault } in faults.iter().cloned() {
        sleep(Duration::from_millis(at_millis).saturating_sub(hosts.world.elapsed())).await;
        let (group, time) = (Arc::clone(&hosts.groups[0]), Duration::ZERO);
        let target = Target { hosts: Arc::clone(hosts), node, group, time };
        lasting.spawn(async move { target.cause(fault).await });
    }
    lasting.join_all().await;
}

/// Whether hosts can have this fault. The others are steps of an operator of single nodes.
pub(super) const fn is_of_hosts(fault: &Fault) -> bool {
    !matches!(
        fault,
        Fault::Demote { .. }
            | Fault::Remove { .. }
            | Fault::Replace { .. }
            | Fault::Request { .. }
            | Fault::Rival { .. }
            | Fault::FallBehind { .. }
    )
}

/// A host, and the member of a group on it.
struct Target {
    hosts: Arc<Hosts>,
    node: NodeId,
    group: Arc<Group>,
    /// How long a fault of the member lasts.
    time: Duration,
}

impl Target {
    async fn run(self, kind: u64) {
        let Self { hosts, node, group, time } = &self;
        let (world, until) = (&hosts.world, hosts.world.elapsed() + *time);
        match kind {
            3 => {
                self.log("hanging state machines");
                group.state().hangs.insert(*node, until);
            }
            4 => {
                self.log("floods");
                flood(hosts, group, *time / 10).await;
            }
            5 => {
                if let Some(handle) = self.handle() {
                    self.log("groups that stop alone");
                    handle.shutdown().await;
                }
            }
            6 | 7 => self.cause(world.random(port_fault)).await,
            8 => self.cause(world.random(snapshot_fault)).await,
            _ => {
                // Disks are lost one at a time.
                let draw = || world.random(|prng| Fault::random(prng, *node, hosts.setup.hosts));
                let is_suitable =
                    |it: &Fault| is_of_hosts(it) && !matches!(it, Fault::LoseDisks { .. });
                if let Some(fault) = std::iter::repeat_with(draw).find(is_suitable) {
                    self.cause(fault).await;
                }
            }
        }
        sleep(until.saturating_sub(world.elapsed())).await;
    }

    async fn cause(&self, fault: Fault) {
        let (hosts, node) = (&self.hosts, self.node);
        let Some(fault) = hosts.machines.cause(node, fault).await else { return };
        if let Fault::Crash { down_millis } | Fault::ShutDown { down_millis } = fault {
            let down = Duration::from_millis(down_millis);
            hosts.machines.place(node).down_until = hosts.world.elapsed() + down;
            if let Fault::Crash { .. } = fault {
                self.log("crashes");
                hosts.machines.crash(node);
            } else if let Some(host) = hosts.host(node) {
                self.log("shutdowns");
                host.shutdown().await;
            }
            sleep(down).await;
        } else if let Fault::LoseDisks { .. } = fault {
            self.lose_disk().await;
        } else if let Some(handle) = self.handle() {
            let _ = timeout(REQUEST_TIME_MAX, self.request(&handle, &fault)).await;
        }
    }

    fn handle(&self) -> Option<NodeHandle> {
        self.hosts.host(self.node)?.group(self.group.id)
    }

    /// What happens to a member that runs.
    async fn request(&self, handle: &NodeHandle, fault: &Fault) {
        if let Fault::Transfer = fault {
            self.log("transfers");
            drop(handle.transfer_leadership_within(None, REQUEST_TIME_MAX).await);
        } else if let Fault::Compact = fault {
            drop(handle.compact().await);
        } else if let Fault::Capture = fault {
            drop(handle.capture().await);
        } else {
            let damage =
                if let Fault::DeleteSnapshots = fault { Damage::Deleted } else { Damage::Corrupt };
            self.hosts.machines.damage_snapshots(handle, damage).await;
        }
    }

    async fn lose_disk(&self) {
        for group in self.hosts.groups.iter().filter(|group| group.has(self.node)) {
            if !is_whole(&self.hosts.members(group)).await {
                return;
            }
        }
        self.log("lost disks");
        self.hosts.wipe(self.node);
    }

    async fn destroy(&self) {
        let Self { hosts, node, group, .. } = self;
        let is_whole = is_whole(&hosts.members(group)).await;
        let Some(host) = hosts.host(*node).filter(|_| is_whole) else { return };
        let identity = host.identity_of(group.id);
        if let Err(error) = host.destroy(group.id).await {
            return hosts.on_error(*node, group.id, &error);
        }
        self.log("destroyed members");
        group.state().destroyed.insert(*node, identity.incarnation);
        let stored = hosts.machines.disk(*node).snapshots.list().unwrap_or_default();
        if stored.contains(&(group.id, identity.incarnation)) {
            group.shared.violate("a destroyed member leaves nothing behind", "it has snapshots");
        }
        // It is never used: only the state machine of a member that starts is.
        let Ok(machine) = group.workload.open(host.identity_of(group.id)) else { return };
        let again = host.create(group.id, Start::empty(group.founders()), machine).await;
        if !matches!(
            again,
            Err(GroupError::Destroyed(_) | GroupError::Busy(_) | GroupError::HostStopped)
        ) {
            group.shared.violate("a destroyed member does not come back", &format!("{again:?}"));
        }
        if hosts.world.one_in(2) {
            self.restart_after_cleaning().await;
        }
    }

    /// Another group writes until the log cleaner has likely passed the tombstone. Only a start reads it again.
    async fn restart_after_cleaning(&self) {
        let Self { hosts, node, group, .. } = self;
        let Some(other) = hosts.groups.iter().find(|it| it.id != group.id && it.has(*node)) else {
            return;
        };
        group.state().unopened = Some(*node);
        for _ in 0..CLEANING_ROUNDS {
            flood(hosts, other, Duration::from_millis(100)).await;
            if let Some(handle) = hosts.members(other).handle(*node) {
                let _ = timeout(REQUEST_TIME_MAX, handle.compact()).await;
            }
        }
        self.log("restarts with tombstones");
        hosts.machines.crash(*node);
        group.state().unopened = None;
    }

    fn log(&self, kind: &'static str) {
        let (node, group, time) = (self.node, self.group.id, self.time);
        self.hosts.world.log(format_args!("{kind}: host {node}, group {group}, {time:?}"));
        self.hosts.count(kind, 1);
    }
}

/// Many clients write without a pause.
pub(super) async fn flood(hosts: &Arc<Hosts>, group: &Arc<Group>, time: Duration) {
    let until = hosts.world.elapsed() + time;
    let writers = (0..FLOOD_CLIENTS).map(|_| hosts.client(group)).map(|client| async move {
        for number in client.numbers().take_while(|_| client.shared.elapsed() < until) {
            client.append(client.nodes.leader().unwrap_or(NodeId(1)), number).await;
            client.pause().await;
        }
    });
    writers.collect::<JoinSet<()>>().join_all().await;
}

/// Compacts logs until the faults end, so that members need snapshots. That wakes no group.
pub(super) async fn compact_logs(members: GroupMembers) {
    let shared = &members.group.shared;
    while !shared.faults_ended() {
        sleep(shared.millis(0..1_000)).await;
        if let Some(handle) = members.handle(NodeId(1 + shared.below(members.group.size))) {
            let _ = timeout(REQUEST_TIME_MAX, handle.compact()).await;
        }
    }
}

/// Replaces the members that have a new incarnation, for as long as the run lasts. It wakes no group that is whole.
pub(super) async fn replace_members(members: GroupMembers) {
    loop {
        sleep(members.group.shared.millis(100..600)).await;
        if let Some((leader, change)) = members.leader_handle().zip(next_change(&members)) {
            let _ = timeout(REQUEST_TIME_MAX, leader.change_membership(change, None)).await;
        }
    }
}

fn next_change(members: &GroupMembers) -> Option<MembershipChange> {
    let in_force = members.leader_handle()?.membership();
    let membership = &in_force.borrow().membership;
    members.ids().into_iter().find_map(|node| {
        let incarnation = members.handle(node)?.identity().incarnation;
        if membership.incarnation(node) == Some(incarnation) {
            (!membership.voters.contains(&node)).then(|| promotion(node))
        } else {
            Some(MembershipChange::Replace { node, incarnation })
        }
    })
}

/// Whether all members run and vote, also for each later leader, and know it.
pub(super) async fn is_whole(members: &GroupMembers) -> bool {
    let Some(leader) = members.leader_handle() else { return false };
    let read = timeout(REQUEST_TIME_MAX, leader.read_barrier(ReadConsistency::Linearizable)).await;
    let raft = leader.status().await.raft;
    let votes = |node| {
        members.handle(node).is_some_and(|it| {
            raft.membership.voters.contains(&node)
                && raft.membership.incarnation(node) == Some(it.identity().incarnation)
                && it.membership().borrow().version == raft.membership_version
        })
    };
    matches!(read, Ok(Ok(_)))
        && raft.membership_version <= raft.commit_index
        && !raft.membership.is_joint()
        && members.ids().into_iter().all(votes)
}
