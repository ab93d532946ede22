//! The hosts of a run, and the program that runs on each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, GroupId, Identity, Incarnation, NodeId};
use raft_server_groups::{GroupError, GroupHost, GroupHostBuilder, HostEvent, HostEvents, Start};
use raft_server_node::{NodeHandle, SimulatedHost, StopReason};
use raft_storage::{MemLogStore, MemSnapshotStores};
use tokio::time::sleep;

use super::full_disks::DiskSpace;
use super::group::Group;
use super::setup::Setup;
use super::simulation::Member;
use super::snapshots::HostSnapshots;
use super::statistics::GroupStatistics;
use crate::node_swarm::clients::Client;
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::machines::Machines;
use crate::node_swarm::members::Members;
use crate::node_swarm::observer::Observer;
use crate::node_swarm::observers::Observers;
use crate::node_swarm::replayed;
use crate::node_swarm::settings::has_history;
use crate::node_swarm::shared::Shared;
use crate::node_swarm::workload::Workload;
use crate::simulation::{Machine, is_simulated};

const FIRST_INCARNATION: Incarnation = Incarnation(1);
/// By how much that of a new disk is later: more than a group is created on one.
const INCARNATIONS_OF_A_DISK: u64 = 1_000;

/// Everything of one run.
pub(super) struct Hosts {
    pub(super) world: Arc<Shared>,
    pub(super) setup: Setup,
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) machines: Machines,
    pub(super) disks: BTreeMap<NodeId, DiskSpace>,
    places: BTreeMap<NodeId, Mutex<Place>>,
    pub(super) statistics: Mutex<GroupStatistics>,
}

/// The place of a host, which outlives its processes.
pub(super) struct Place {
    incarnation: Incarnation,
    log: MemLogStore,
    pub(super) snapshots: MemSnapshotStores,
    running: Option<GroupHost>,
    /// The snapshots as the latest process finds them.
    pub(super) open_snapshots: Option<HostSnapshots>,
    /// No process starts before this time.
    pub(super) down_until: Duration,
}

/// One group as its clients reach it.
pub(super) struct GroupMembers {
    pub(super) hosts: Arc<Hosts>,
    pub(super) group: Arc<Group>,
}

impl Hosts {
    pub(super) fn new(world: &Arc<Shared>, setup: Setup, groups: Vec<Arc<Group>>) -> Self {
        let observers =
            Observers::Groups(groups.iter().map(|it| Arc::clone(&it.observer)).collect());
        let conditions = world.random(Conditions::random);
        let place = |id| (NodeId(id), Mutex::new(Place::empty(FIRST_INCARNATION)));
        Self {
            world: Arc::clone(world),
            setup,
            groups,
            machines: Machines::new(world, setup.hosts, observers, conditions)
                .with_history(has_history(setup.seed)),
            disks: (1..=setup.hosts).map(|id| (NodeId(id), DiskSpace::default())).collect(),
            places: (1..=setup.hosts).map(place).collect(),
            statistics: Mutex::default(),
        }
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.machines.ids()
    }

    pub(super) fn machine(&self, node: NodeId) -> &Arc<Machine> {
        self.machines.get(node)
    }

    pub(super) fn host(&self, node: NodeId) -> Option<GroupHost> {
        self.place(node).running.clone()
    }

    pub(super) fn members(self: &Arc<Self>, group: &Arc<Group>) -> GroupMembers {
        GroupMembers { hosts: Arc::clone(self), group: Arc::clone(group) }
    }

    /// A new client, whose numbers no other client of any group has.
    pub(super) fn client(self: &Arc<Self>, group: &Arc<Group>) -> Client {
        let number = {
            let mut state = group.state();
            state.clients += 1;
            (group.id.get() << 16) + state.clients
        };
        let (shared, history) = (Arc::clone(&group.shared), Arc::clone(&group.history));
        Client { shared, nodes: Arc::new(self.members(group)), history, number }
    }

    pub(super) fn count(&self, kind: &'static str, count: u64) {
        self.statistics.lock().unwrap_or_else(PoisonError::into_inner).add(kind, count);
    }

    /// Kills the process of a host.
    pub(super) fn crash(&self, node: NodeId) {
        self.machines.crash(node);
        let running = self.place(node).running.take();
        drop(running);
    }

    /// The same, and the host loses all that it has stored.
    pub(super) fn wipe(&self, node: NodeId) {
        self.crash(node);
        let mut place = self.place(node);
        *place = Place::empty(Incarnation(place.incarnation.get() + INCARNATIONS_OF_A_DISK));
    }

    pub(super) fn place(&self, node: NodeId) -> MutexGuard<'_, Place> {
        self.places[&node].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a process of this host whenever none runs, for as long as the run lasts.
    pub(super) async fn keep_running(self: Arc<Self>, node: NodeId) {
        let machine = Arc::clone(self.machine(node));
        loop {
            if machine.is_down() && self.world.elapsed() >= self.place(node).down_until {
                self.crash(node);
                machine.start().await;
                self.world.log(format_args!("host {node} starts"));
                machine.spawn(Box::pin(Arc::clone(&self).program(node)));
            }
            sleep(self.world.millis(10..300)).await;
        }
    }

    /// What an embedder does: it recovers what has stopped, and creates what is missing.
    async fn program(self: Arc<Self>, node: NodeId) {
        let host = match self.builder(node).start().await {
            Ok(host) => host,
            Err(error) if is_simulated(&error) => {
                return self.crash(node);
            }
            Err(error) => return self.world.violate("hosts start again", &format!("{error:?}")),
        };
        self.check_tombstones(node, &host);
        let reported = Arc::new(Mutex::new(BTreeSet::new()));
        let reports = Arc::clone(&reported);
        host.on_unknown_group(move |unknown| {
            let mut reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
            reports.extend(unknown.is_from_leader.then_some(unknown.group));
        });
        self.place(node).running = Some(host.clone());
        self.machine(node).spawn(Box::pin(Arc::clone(&self).watch(node, host.events())));
        loop {
            let (groups, machine) = (self.groups.clone(), Arc::clone(self.machine(node)));
            let open = move |it: Identity| groups[place_of(it.group)].open(&machine, it);
            for (group, error) in host.recover(open).await.failed {
                self.on_error(node, group, &error);
            }
            for group in self.groups.iter().filter(|group| group.has(node)) {
                let is_reported = reported.lock().is_ok_and(|it| it.contains(&group.id));
                self.create(&host, group, is_reported).await;
            }
            tokio::select! {
                biased;
                reason = host.stopped() => break self.world.log(format_args!("host {node} stops: {reason}")),
                () = sleep(self.world.millis(50..1_000)) => {}
            }
        }
        self.crash(node);
    }

    fn check_tombstones(&self, node: NodeId, host: &GroupHost) {
        for group in &self.groups {
            let next = host.identity_of(group.id).incarnation;
            if group.state().destroyed.get(&node).is_some_and(|&last| next <= last) {
                let observed = format!("host {node} has lost its tombstone");
                group.shared.violate("a destroyed member does not come back", &observed);
            }
        }
    }

    /// A host that has lost its disk learns of its groups from their leaders.
    async fn create(&self, host: &GroupHost, group: &Group, is_reported: bool) {
        let identity = host.identity_of(group.id);
        let start = match (host.groups().contains(&group.id), host.is_destroyed(group.id)) {
            (false, false) if identity.incarnation == FIRST_INCARNATION => {
                Start::empty(group.founders())
            }
            (false, false) if is_reported => {
                self.count("joins after a report", 1);
                Start::join()
            }
            // Not at once: the tombstone has to last.
            (false, true) if self.world.one_in(4) => Start::join(),
            (true | false, _) => return,
        };
        let created = match group.open(self.machine(identity.node), identity) {
            Ok(machine) => host.create(group.id, start, machine).await.map(drop),
            Err(error) => Err(GroupError::Open(error)),
        };
        created.unwrap_or_else(|error| self.on_error(identity.node, group.id, &error));
    }

    pub(super) fn on_error(&self, node: NodeId, group: GroupId, error: &GroupError) {
        let observed = format!("group {group} on host {node}: {error:?}");
        let is_excused = matches!(
            error,
            GroupError::Busy(_) | GroupError::HostStopped | GroupError::StillInCall(_)
        ) || is_simulated(error)
            || observed.contains("the host has shut down");
        if !is_excused {
            self.world.violate("only faults keep groups from starting", &observed);
        }
    }

    async fn watch(self: Arc<Self>, node: NodeId, mut events: HostEvents) {
        while let Some(event) = events.next().await {
            self.world.log(format_args!("host {node}: {event}"));
            if let HostEvent::GroupStopped(group, reason) = event
                && !matches!(reason, StopReason::Shutdown | StopReason::ShutdownTimedOut { .. })
                && !is_simulated(&reason)
            {
                let observed = format!("group {group} on host {node}: {reason:?}");
                self.world.violate("only faults stop nodes", &observed);
            }
        }
    }

    fn builder(&self, node: NodeId) -> GroupHostBuilder {
        let (world, machine, mut place) = (&self.world, self.machine(node), self.place(node));
        let snapshots = HostSnapshots::new(machine, place.snapshots.restarted());
        place.open_snapshots = Some(snapshots.clone());
        let incarnation = place.incarnation;
        let (network, joining) = (Arc::clone(&self.machines.network), Arc::clone(machine));
        let (groups, machine, of_all) =
            (self.groups.clone(), Arc::clone(machine), Arc::clone(world));
        let disk = self.disks[&node].clone();
        let simulation = move |group: Option<GroupId>| -> Arc<dyn SimulatedHost> {
            let Some(group) = group else { return Arc::new(machine.host()) };
            let group = Arc::clone(&groups[place_of(group)]);
            let (observed, world) = (group.observed(&machine, node), Arc::clone(&of_all));
            Arc::new(machine.with(Member { observed, world, group, disk: disk.clone() }))
        };
        let builder = GroupHost::builder(Identity {
            cluster: ClusterId(1),
            group: GroupId(0),
            node,
            incarnation,
        })
        .simulated(world.below(u64::MAX), simulation)
        .settings(self.setup.settings(world))
        .limits(self.setup.limits(world))
        .spread_leaders(self.setup.spreads_leaders)
        .host_liveness(!self.setup.is_mixed() || world.one_in(2))
        .recording(replayed::ring_bytes(self.setup.seed) * self.groups.len())
        .peers(self.ids().into_iter().map(|id| PeerAddress::new(id, "")).collect())
        .snapshot_options(self.machines.measuring(node))
        .store(self.machines.open_log(node, &place.log, true))
        .snapshots(snapshots)
        .connect(move |inbox| Ok(network.join((node, incarnation), joining, inbox)));
        let builder = self.disks[&node].measured_by(builder, world);
        match self.setup.sleep_after {
            Some(time) => builder.sleep_after(time),
            None => builder,
        }
    }
}

impl Place {
    fn empty(incarnation: Incarnation) -> Self {
        let (log, snapshots) = (MemLogStore::new(), MemSnapshotStores::new());
        Self {
            incarnation,
            log,
            snapshots,
            running: None,
            open_snapshots: None,
            down_until: Duration::ZERO,
        }
    }
}

impl Members for GroupMembers {
    fn ids(&self) -> Vec<NodeId> {
        (1..=self.group.size).map(NodeId).collect()
    }

    fn handle(&self, node: NodeId) -> Option<NodeHandle> {
        self.hosts.host(node)?.group(self.group.id)
    }

    fn machine(&self, node: NodeId) -> &Machine {
        self.hosts.machine(node)
    }

    fn observer(&self) -> &Observer {
        &self.group.observer
    }

    fn workload(&self) -> &dyn Workload {
        &*self.group.workload
    }
}

fn place_of(group: GroupId) -> usize {
    usize::try_from(group.get()).expect("a run has few groups")
}
