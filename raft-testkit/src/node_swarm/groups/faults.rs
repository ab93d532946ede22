//! The faults of hosts and of single groups, and the operator that replaces lost members.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{MembershipChange, NodeId, ReadConsistency};
use raft_server_groups::{GroupError, Start};
use raft_server_node::NodeThread;
use raft_storage::SnapshotStores;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::group::Group;
use super::hosts::{GroupMembers, Hosts};
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::members::Members;
use crate::node_swarm::operator::promotion;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(3);
/// The clients of a flood.
const FLOOD_CLIENTS: u64 = 24;

/// Causes faults for this time, and returns when all have ended.
pub(super) async fn cause_faults(hosts: &Arc<Hosts>, time: Duration) {
    let (world, mut lasting) = (&hosts.world, JoinSet::new());
    while world.elapsed() < time {
        sleep(world.millis(0..2_500)).await;
        let group = world.random(|prng| Arc::clone(prng.pick(&hosts.groups)));
        let fault = Fault {
            hosts: Arc::clone(hosts),
            node: NodeId(1 + world.below(group.size)),
            group,
            time: world.millis(0..5_000),
        };
        // One at a time: a group survives the loss of one member only.
        match world.below(16) {
            0 => fault.lose_disk().await,
            1 | 2 => fault.destroy().await,
            kind => drop(lasting.spawn(fault.run(kind))),
        }
    }
    lasting.join_all().await;
}

/// A fault of a host, or of the member of a group on it.
struct Fault {
    hosts: Arc<Hosts>,
    node: NodeId,
    group: Arc<Group>,
    time: Duration,
}

impl Fault {
    async fn run(self, kind: u64) {
        let Self { hosts, node, group, time } = &self;
        let (node, time, machine) = (*node, *time, hosts.machine(*node));
        let until = hosts.world.elapsed() + time;
        match kind {
            3 | 4 => {
                self.log("crashes");
                hosts.crash(node);
                hosts.place(node).down_until = until;
            }
            5 => {
                self.log("pauses");
                hosts.machines.pause(node, time).await;
            }
            6..=8 => self.cut().await,
            9 => {
                self.log("stalled logs");
                machine.hang(NodeThread::Log, time);
            }
            10 => {
                self.log("hanging state machines");
                group.state().hangs.insert(node, until);
            }
            11..=13 => self.request(kind).await.unwrap_or(()),
            14 => {
                self.log("floods");
                flood(hosts, group, time / 10).await;
            }
            _ => {
                self.log("changes of clocks and network");
                let percent = hosts.world.random(|prng| *prng.pick(&[50, 90, 100, 200]));
                machine.change_clock(time, percent);
                hosts.machines.network.set_conditions(hosts.world.random(Conditions::random));
            }
        }
        sleep(until.saturating_sub(hosts.world.elapsed())).await;
    }

    /// What an operator requests of a member that runs.
    async fn request(&self, kind: u64) -> Option<()> {
        let host = self.hosts.host(self.node)?;
        let handle = host.group(self.group.id)?;
        match kind {
            11 => {
                self.log("groups that stop alone");
                handle.shutdown().await;
            }
            12 => {
                self.log("shutdowns");
                host.shutdown().await;
            }
            _ => {
                self.log("transfers");
                handle.transfer_leadership_within(None, REQUEST_TIME_MAX).await.ok()?;
            }
        }
        Some(())
    }

    /// All links of the host or some, in one direction or both.
    async fn cut(&self) {
        self.log("cuts");
        let (world, node) = (&self.hosts.world, self.node);
        let others = self.hosts.ids().into_iter().filter(|&other| other != node);
        let mut links: Vec<_> = others.flat_map(|other| [(node, other), (other, node)]).collect();
        if world.one_in(2) {
            links.retain(|_| world.one_in(2));
        }
        self.hosts.machines.cut(links, self.time).await;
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
        let stored = hosts.place(*node).snapshots.list().unwrap_or_default();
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
