//! The hosts of a run, and the program that runs on each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::{GroupId, Identity, NodeId};
use raft_server_groups::{GroupError, GroupHost, GroupHostBuilder, HostEvent, HostEvents, Start};
use raft_server_node::{BoxError, NodeHandle, SimulatedHost, StopReason};
use tokio::time::sleep;

use super::full_disks::DiskSpace;
use super::group::Group;
use super::setup::Setup;
use super::simulation::Member;
use crate::node_swarm::clients::Client;
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::counts::Counts;
use crate::node_swarm::disk::FIRST_INCARNATION;
use crate::node_swarm::machines::Machines;
use crate::node_swarm::members::Members;
use crate::node_swarm::observer::Observer;
use crate::node_swarm::observers::Observers;
use crate::node_swarm::process::Process;
use crate::node_swarm::replayed;
use crate::node_swarm::settings::has_history;
use crate::node_swarm::shared::Shared;
use crate::node_swarm::workload::Workload;
use crate::simulation::{Machine, is_simulated};

/// By how much that of a new disk is later: more than a group is created on one.
const INCARNATIONS_OF_A_DISK: u64 = 1_000;

/// Everything of one run.
pub(super) struct Hosts {
    pub(super) world: Arc<Shared>,
    pub(super) setup: Setup,
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) machines: Machines,
    pub(super) disks: BTreeMap<NodeId, DiskSpace>,
    pub(super) statistics: Mutex<Counts>,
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
        Self {
            world: Arc::clone(world),
            setup,
            groups,
            machines: Machines::new(world, setup.hosts, observers, conditions)
                .with_history(has_history(setup.seed)),
            disks: (1..=setup.hosts).map(|id| (NodeId(id), DiskSpace::default())).collect(),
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
        self.machines.host(node)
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

    /// The host loses all that it has stored.
    pub(super) fn wipe(&self, node: NodeId) {
        self.machines.wipe(node, INCARNATIONS_OF_A_DISK);
    }

    /// Starts a process of this host whenever none runs, for as long as the run lasts.
    pub(super) async fn keep_running(self: Arc<Self>, node: NodeId) {
        self.machines.keep_running(node, || Box::pin(Arc::clone(&self).program(node))).await;
    }

    /// What an embedder does: it recovers what has stopped, and creates what is missing.
    async fn program(self: Arc<Self>, node: NodeId) {
        let started = async { Ok::<_, BoxError>(self.builder(node)?.start().await?) };
        let host = match started.await {
            Ok(host) => host,
            Err(error) if is_simulated(&error) => {
                return self.machines.crash(node);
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
        self.machines.place(node).process = Some(Process::Host(host.clone()));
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
        self.machines.crash(node);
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

    fn builder(&self, node: NodeId) -> Result<GroupHostBuilder, BoxError> {
        let (world, machine) = (&self.world, self.machine(node));
        let (groups, machine, of_all) =
            (self.groups.clone(), Arc::clone(machine), Arc::clone(world));
        let disk = self.disks[&node].clone();
        let simulation = move |group: Option<GroupId>| -> Arc<dyn SimulatedHost> {
            let Some(group) = group else { return Arc::new(machine.host()) };
            let group = Arc::clone(&groups[place_of(group)]);
            let (observed, world) = (group.observed(&machine, node), Arc::clone(&of_all));
            Arc::new(machine.with(Member { observed, world, group, disk: disk.clone() }))
        };
        let builder = self
            .machines
            .ports(node, true)?
            .of_host()
            .simulated(world.below(u64::MAX), simulation)
            .settings(self.setup.settings(world))
            .limits(self.setup.limits(world))
            .spread_leaders(self.setup.spreads_leaders)
            .host_liveness(!self.setup.is_mixed() || world.one_in(2))
            .recording(replayed::ring_bytes(self.setup.seed) * self.groups.len())
            .snapshot_options(self.machines.measuring(node));
        let builder = self.disks[&node].measured_by(builder, world);
        Ok(self.setup.sleep_after.into_iter().fold(builder, GroupHostBuilder::sleep_after))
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
