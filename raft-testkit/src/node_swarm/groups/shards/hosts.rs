//! The hosts of a run, and the program that runs on each.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{
    ClusterId, FirstElection, FollowerProposals, FollowerReads, GroupId, Identity, Incarnation,
    Membership, NodeId,
};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardEngine, Shards};
use raft_server_groups::{GroupHost, GroupHostBuilder, HostEvent, HostEvents};
use raft_server_node::BoxError;
use raft_storage::{MemLogStore, MemSnapshotStores};
use tokio::time::{sleep, timeout};

use super::checked::{CheckedEngine, Ledger, Process};
use super::engines::{KEYS, Lists, SharedEngine};
use crate::history::History;
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::groups::setup::Setup;
use crate::node_swarm::groups::snapshots::HostSnapshots;
use crate::node_swarm::machines::Machines;
use crate::node_swarm::observers::Observers;
use crate::node_swarm::shared::Shared;
use crate::simulation::is_simulated;

/// The shard that begins with all keys.
pub(super) const FIRST: GroupId = GroupId(1);
pub(super) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// The incarnation of each host's first disk, and how far that of the next disk is from it.
const FIRST_DISK: u64 = 1_000_001;
const DISK_DISTANCE: u64 = 1_000;

/// Everything of one run.
pub(super) struct Hosts {
    pub(super) world: Arc<Shared>,
    pub(super) setup: Setup,
    pub(super) machines: Machines,
    pub(super) ledger: Arc<Ledger>,
    /// By key.
    pub(super) histories: Vec<History>,
    places: BTreeMap<NodeId, Mutex<Place>>,
}

/// The place of a host, which outlives its processes.
#[derive(Default)]
pub(super) struct Place {
    pub(super) lost_disks: u64,
    log: MemLogStore,
    pub(super) snapshots: MemSnapshotStores,
    pub(super) engine: SharedEngine,
    running: Option<(GroupHost, Shards)>,
    pub(super) down_until: Duration,
    /// Whether it was made a learner without a move. It may then have an old member that has missed a merge.
    pub(super) was_added: bool,
}

impl Hosts {
    pub(super) fn new(world: &Arc<Shared>, setup: Setup) -> Self {
        let observers = Observers::Groups(Vec::new());
        let machines = setup.hosts + u64::from(setup.seed % 5 == 2);
        Self {
            world: Arc::clone(world),
            setup,
            machines: Machines::new(world, machines, observers, Conditions::GOOD)
                .with_history(true),
            ledger: Arc::new(Ledger::new(world)),
            histories: (0..KEYS).map(|_| History::default()).collect(),
            places: (1..=machines).map(|id| (NodeId(id), Mutex::default())).collect(),
        }
    }

    /// The hosts of the cluster.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.setup.hosts).map(NodeId)
    }

    /// The machine of an earlier cluster, which some runs have.
    pub(super) fn outsider(&self) -> Option<NodeId> {
        Some(NodeId(self.setup.hosts + 1)).filter(|it| self.places.contains_key(it))
    }

    pub(super) fn any(&self) -> NodeId {
        NodeId(1 + self.world.below(self.setup.hosts))
    }

    pub(super) fn running(&self, node: NodeId) -> Option<(GroupHost, Shards)> {
        self.place(node).running.clone()
    }

    pub(super) fn place(&self, node: NodeId) -> MutexGuard<'_, Place> {
        self.places[&node].lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn crash(&self, node: NodeId, down: Duration) {
        self.machines.crash(node);
        let running = self.place(node).running.take();
        drop(running);
        self.place(node).down_until = self.world.elapsed() + down;
    }

    pub(super) fn wipe(&self, node: NodeId) {
        self.crash(node, Duration::ZERO);
        let mut place = self.place(node);
        *place = Place { lost_disks: place.lost_disks + 1, ..Place::default() };
    }

    /// Starts a process of this host whenever none runs.
    pub(super) async fn keep_running(self: Arc<Self>, node: NodeId) {
        let machine = self.machines.get(node);
        loop {
            if machine.is_down() && self.world.elapsed() >= self.place(node).down_until {
                self.crash(node, Duration::ZERO);
                machine.start().await;
                self.world.log(format_args!("host {node} starts"));
                let hosts = Arc::clone(&self);
                machine.spawn(Box::pin(async move {
                    if let Err(error) = hosts.program(node).await {
                        hosts.on_error(node, &error);
                    }
                    hosts.crash(node, Duration::ZERO);
                }));
            }
            sleep(self.world.millis(10..300)).await;
        }
    }

    /// An embedder only opens and recovers its shards.
    async fn program(self: &Arc<Self>, node: NodeId) -> Result<(), BoxError> {
        let host = self.builder(node).start().await?;
        let (machine, ledger) = (Arc::clone(self.machines.get(node)), Arc::clone(&self.ledger));
        machine.spawn(Box::pin(Arc::clone(self).watch(node, host.events())));
        let process =
            Arc::new(Process { node, machine, ledger, needs_restart: AtomicBool::new(false) });
        if self.world.one_in(2) {
            self.place(node).engine.lose_unsynced();
        }
        let engine: Box<dyn ShardEngine> = match self.setup.seed % 3 {
            0 => Box::new(MemoryEngine::<Lists>::new(&host)),
            _ => Box::new(self.place(node).engine.clone()),
        };
        let shards = Shards::open(&host, CheckedEngine(engine, Arc::clone(&process))).await?;
        self.place(node).running = Some((host.clone(), shards.clone()));
        let is_founding = self.ledger.state().appended.is_empty();
        if is_founding && FOUNDERS.contains(&node) && shards.list().is_empty() {
            shards.create(FIRST, KeyRange::default(), Membership::of_voters(FOUNDERS)).await?;
        }
        loop {
            let failed = shards.recover().await.failed;
            if !process.needs_restart.load(Ordering::Relaxed) {
                failed.iter().for_each(|failure| self.on_error(node, failure));
            } else if self.world.faults_ended() || self.world.one_in(2) {
                return Ok(());
            }
            if timeout(self.world.millis(50..1_000), host.stopped()).await.is_ok() {
                return Ok(());
            }
        }
    }

    async fn watch(self: Arc<Self>, node: NodeId, mut events: HostEvents) {
        while let Some(event) = events.next().await {
            let HostEvent::GroupStopped(group, reason) = event else { continue };
            self.world.log(format_args!("host {node}, shard {group}: {reason}"));
            if !(self.place(node).was_added
                && format!("{reason:?}").contains("destroy this member"))
            {
                self.on_error(node, &(group, reason));
            } else if let Some((host, _)) = self.running(node) {
                drop(host.destroy(group).await);
            }
        }
    }

    fn on_error(&self, node: NodeId, error: &impl Debug) {
        const EXCUSED: [&str; 6] =
            ["Busy", "HostStopped", "StillInCall", "Shutdown", "the host has s", "was merged into"];
        let observed = format!("host {node}: {error:?}");
        if !is_simulated(error) && !EXCUSED.iter().any(|it| observed.contains(it)) {
            self.world.violate("only faults stop shards", &observed);
        }
    }

    pub(super) fn builder(&self, node: NodeId) -> GroupHostBuilder {
        let (world, machine, place) = (&self.world, self.machines.get(node), self.place(node));
        // In every other run the clock is early when a disk is replaced.
        let distance = DISK_DISTANCE * place.lost_disks;
        let is_early = self.setup.seed / 4 % 2 == 1;
        let incarnation =
            Incarnation(if is_early { FIRST_DISK - distance } else { FIRST_DISK + distance });
        let (mut settings, mut limits) = (self.setup.settings(world), self.setup.limits(world));
        settings.follower_proposals = FollowerProposals::Forward;
        settings.follower_reads = FollowerReads::ReadIndex;
        settings.first_election = FirstElection::EveryVoter;
        settings.compaction.follower_bytes_max = 1 << world.below(10);
        limits.entry_bytes_max = 1 << 20;
        let (network, joining, simulated) =
            (Arc::clone(&self.machines.network), Arc::clone(machine), Arc::clone(machine));
        let builder = GroupHost::builder(Identity {
            cluster: ClusterId(1),
            group: GroupId(0),
            node,
            incarnation,
        })
        .simulated(world.below(u64::MAX), move |_| simulated.host())
        .settings(settings)
        .limits(limits)
        .spread_leaders(self.setup.spreads_leaders)
        .peers(self.places.keys().map(|&id| PeerAddress::new(id, "")).collect())
        .snapshot_options(self.machines.measuring(node))
        .store(self.machines.open_log(node, &place.log, true))
        .snapshots(HostSnapshots::new(machine, place.snapshots.restarted()))
        .connect(move |inbox| Ok(network.join((node, incarnation), joining, inbox)));
        self.setup.sleep_after.into_iter().fold(builder, GroupHostBuilder::sleep_after)
    }
}
