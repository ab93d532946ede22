//! The program on each machine. It starts what is stored, joins what its leaders report, and follows the manual after damage.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::{Config, GroupId, Identity, Membership, NodeId};
use raft_server_groups::shards::{
    KeyRange, ManagedEngine, MemoryEngine, ShardError, Shards, Upgrades,
};
use raft_server_groups::{
    GroupError, GroupHost, GroupMachine, HostEvent, HostEvents, Recovery, Start,
};
use raft_server_node::typed::{InMemory, Managed, Upgrade};
use raft_server_node::{BoxError, NewCluster, Node};
use tokio::time::timeout;

use super::checked::{CheckedEngine, EngineUser};
use super::engines::{LaterLists, Lists};
use super::ledger::Member;
use super::setup::{Deployment, RESERVE_BYTES};
use super::stand_ins::{self, PROBATION};
use super::state::World;
use crate::node_swarm::process::Process;
use crate::simulation::{AMPLE_BYTES, Host, Port, is_simulated};

/// The shard that begins with all keys.
const FIRST_SHARD: GroupId = GroupId(1);
/// The errors of a process that is ending, and of a member that is being removed.
const EXCUSED: [&str; 6] =
    ["Busy", "HostStopped", "StillInCall", "Shutdown", "the host has s", "was merged into"];

/// One process.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) world: Arc<World>,
    pub(super) node: NodeId,
}

impl Program {
    /// Returns when the process has ended.
    pub(super) async fn run(self) {
        let (world, node) = (&self.world, self.node);
        let ended = match world.setup.deployment {
            _ if self.suspects_damage() => self.ask_about_sound_data().await,
            Deployment::Nodes | Deployment::Service => self.run_node().await,
            Deployment::Groups => self.run_groups().await,
            Deployment::Shards => self.run_shards().await,
        };
        match ended {
            Err(error) if self.is_damage(&error) => {
                world.count("damaged logs that were refused");
                if world.setup.repairs_itself {
                    // After that an operator empties the disk.
                    let asked =
                        stand_ins::may_set_aside(world, node, world.shared.millis(0..20_000)).await;
                    asked.map(drop).unwrap_or_else(|error| self.on_error(&error));
                }
                world.wipe(node);
            }
            Err(error) => self.on_error(&error),
            Ok(()) => {}
        }
        world.machines.crash(node);
    }

    /// Damage may strike a majority, and the machine of an earlier cluster. Sound data shows what the repair would have lost.
    fn suspects_damage(&self) -> bool {
        let world = &self.world;
        world.setup.repairs_itself && !world.shared.faults_ended() && world.shared.one_in(4)
    }

    async fn ask_about_sound_data(&self) -> Result<(), BoxError> {
        let (world, node) = (&self.world, self.node);
        world.installation(node, |it| it.is_suspect = true);
        if stand_ins::may_set_aside(world, node, world.shared.millis(0..12_000)).await? {
            world.wipe(node);
        }
        Ok(())
    }

    async fn run_node(&self) -> Result<(), BoxError> {
        let (world, node, group) = (&self.world, self.node, GroupId(0));
        let (ports, shared) = (world.machines.ports(node, true)?, &world.shared);
        let settings = shared.random(|prng| world.setup.settings(prng));
        let builder = Node::builder()
            .config(Config::new(ports.identity, shared.below(u64::MAX), settings)?)
            .response_time_max(world.setup.response_time_max())
            .shutdown_time_max(std::time::Duration::from_secs(1))
            .simulated(self.harness(group));
        let builder = match world.setup.deployment {
            _ if world.setup.is_witness(node) => builder.witness(),
            Deployment::Service => builder.managed(Managed::new(self.lists(group))),
            Deployment::Nodes | Deployment::Groups | Deployment::Shards => {
                builder.state_machine(self.lists(group))
            }
        };
        let builder = match self.founders() {
            Some(founders) if world.setup.has_late_founder => builder.bootstrap(founders),
            Some(founders) => builder.create_cluster(NewCluster::empty(founders)),
            None => builder,
        };
        let builder =
            if world.setup.repairs_itself { builder.self_repair(PROBATION) } else { builder };
        let free_bytes = self.free_bytes();
        let builder = ports.of_node(builder, |it| it.disk(RESERVE_BYTES, free_bytes), |_| ())?;
        let handle = builder.start().await?;
        world.installation(node, |it| (it.is_suspect, it.was_damaged) = (false, false));
        world.machines.place(node).process = Some(Process::Node(handle.clone()));
        if world.setup.repairs_itself {
            let (world, mut status) = (Arc::clone(world), handle.history());
            self.world.machines.get(node).spawn(Box::pin(async move {
                let history = status.wait_for(|it| it.id.is_some()).await.map(|it| it.id);
                world.installation(node, |it| it.history = history.unwrap_or(it.history));
            }));
        }
        self.on_error(&handle.stopped().await);
        Ok(())
    }

    async fn run_groups(&self) -> Result<(), BoxError> {
        let (world, host) = (&self.world, self.start_host().await?);
        let reported = Arc::new(Mutex::new(BTreeMap::new()));
        let reports = Arc::clone(&reported);
        host.on_unknown_group(move |unknown| {
            let mut reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
            reports.extend(unknown.is_from_leader.then_some((unknown.group, unknown.is_witness)));
        });
        world.machines.place(self.node).process = Some(Process::Host(host.clone()));
        if let Some(founders) = self.founders() {
            for group in (0..world.setup.groups).map(GroupId) {
                let start = Start::create(NewCluster::empty(founders.clone()));
                self.create(&host, group, start, founders.is_witness(self.node)).await?;
            }
        }
        loop {
            let program = self.clone();
            let recovery =
                host.recover_with(move |it: Identity| Ok(program.machine(it.group))).await;
            self.after(&host, recovery, true).await;
            let mut joins =
                std::mem::take(&mut *reported.lock().unwrap_or_else(PoisonError::into_inner));
            for group in world.installation(self.node, |it| it.rejoins.clone()) {
                joins.insert(
                    group,
                    world.memberships(group).iter().any(|it| it.is_witness(self.node)),
                );
            }
            for (group, is_witness) in joins {
                match self.create(&host, group, Start::join(), is_witness).await {
                    Ok(()) => _ = world.installation(self.node, |it| it.rejoins.remove(&group)),
                    Err(GroupError::Exists(_)) => {}
                    Err(error) => self.on_error(&error),
                }
            }
            if self.stops_before_next_recovery(&host).await {
                return Ok(());
            }
        }
    }

    async fn run_shards(&self) -> Result<(), BoxError> {
        let (world, node, host) = (&self.world, self.node, self.start_host().await?);
        let (ledger, engine) =
            world.installation(node, |it| (Arc::clone(&it.ledger), it.engine.clone()));
        let (machine, needs_restart) =
            (Arc::clone(world.machines.get(node)), AtomicBool::new(false));
        let user = Arc::new(EngineUser { node, machine, ledger, needs_restart });
        if world.shared.one_in(2) {
            engine.lose_unsynced();
        }
        let shards = if world.setup.shares_engine {
            self.open(&host, engine, &user).await?
        } else if world.setup.is_managed {
            self.open(&host, MemoryEngine::<Upgrade<Lists, LaterLists>>::new(&host), &user).await?
        } else {
            self.open(&host, MemoryEngine::<Lists>::new(&host), &user).await?
        };
        world.machines.place(node).process = Some(Process::Shards(host.clone(), shards.clone()));
        if let Some(founders) = self.founders() {
            shards.create(FIRST_SHARD, KeyRange::default(), founders).await?;
        }
        loop {
            let recovery = shards.recover().await;
            let needs_restart = user.needs_restart.load(Ordering::Relaxed);
            self.after(&host, recovery, !needs_restart).await;
            if needs_restart && (world.shared.faults_ended() || world.shared.one_in(2))
                || self.stops_before_next_recovery(&host).await
            {
                return Ok(());
            }
        }
    }

    async fn open(
        &self,
        host: &GroupHost,
        engine: impl ManagedEngine,
        user: &Arc<EngineUser>,
    ) -> Result<Shards, ShardError> {
        let engine = CheckedEngine(engine, Arc::clone(user));
        if self.world.setup.is_managed {
            Shards::open_managed(host, engine, Upgrades::OnCommand).await
        } else {
            Shards::open(host, engine).await
        }
    }

    /// A member that a fault has stopped stays down for as long as its machine would.
    async fn stops_before_next_recovery(&self, host: &GroupHost) -> bool {
        let (shared, machines) = (&self.world.shared, &self.world.machines);
        while timeout(shared.millis(50..1_000), host.stopped()).await.is_err() {
            if shared.elapsed() >= machines.place(self.node).down_until {
                return false;
            }
        }
        true
    }

    async fn start_host(&self) -> Result<GroupHost, BoxError> {
        let (world, setup) = (&self.world, &self.world.setup);
        let (settings, limits) =
            world.shared.random(|prng| (setup.settings(prng), setup.limits(prng)));
        let (program, measuring) = (self.clone(), self.clone());
        let mut builder = world
            .machines
            .ports(self.node, true)?
            .of_host()
            .simulated(world.shared.below(u64::MAX), move |group| {
                program.harness(group.unwrap_or_default())
            })
            .settings(settings)
            .limits(limits)
            .host_liveness(setup.has_liveness)
            .spread_leaders(setup.spreads_leaders)
            .collect_removed(setup.deletes_removed);
        if setup.measures_disks {
            builder = builder
                .reserve_bytes(RESERVE_BYTES)
                .free_bytes(self.free_bytes())
                .snapshot_options(move |it| it.disk(RESERVE_BYTES, measuring.free_bytes()));
        }
        let host = match setup.sleep_millis {
            Some(millis) => {
                builder.sleep_after(std::time::Duration::from_millis(millis)).start().await?
            }
            None => builder.start().await?,
        };
        world.machines.get(self.node).spawn(Box::pin(self.clone().watch(host.events())));
        Ok(host)
    }

    async fn create(
        &self,
        host: &GroupHost,
        group: GroupId,
        start: Start,
        is_witness: bool,
    ) -> Result<(), GroupError> {
        if is_witness {
            host.create_witness(group, start).await.map(drop)
        } else {
            host.create_with(group, start, self.machine(group)).await.map(drop)
        }
    }

    /// Destroys the members that are damaged. Shards join again by themselves.
    async fn after(&self, host: &GroupHost, recovery: Recovery, checks_errors: bool) {
        let ledger = self.world.installation(self.node, |it| Arc::clone(&it.ledger));
        for (group, error) in recovery.failed {
            if self.is_damage(&error) {
                ledger.count("damaged members that were destroyed");
                ledger.of_member(self.node, group).state().facts.on_damaged(group, self.node);
                self.world.installation(self.node, |it| it.rejoins.insert(group));
                host.destroy(group).await.unwrap_or_else(|error| self.on_error(&error));
            } else if checks_errors {
                self.on_error(&(group, error));
            }
        }
        self.world.installation(self.node, |it| it.is_suspect = false);
    }

    async fn watch(self, mut events: HostEvents) {
        let (world, node) = (&self.world, self.node);
        while let Some(event) = events.next().await {
            world.shared.log(format_args!("host {node}: {event}"));
            let HostEvent::GroupStopped(group, reason) = event else { continue };
            let has_missed_merge = format!("{reason:?}").contains("destroy this member");
            let may_lack_source = world.installation(node, |it| it.was_added)
                || world.ledger().state().facts.has_damaged_other(group, node);
            if !(has_missed_merge && may_lack_source) {
                self.on_error(&(group, reason));
            } else if let Some(host) = world.machines.host(node) {
                world.ledger().state().facts.on_damaged(group, node);
                drop(host.destroy(group).await);
            }
        }
    }

    /// Only the first start of a founder creates anything.
    fn founders(&self) -> Option<Membership> {
        self.world.installation(self.node, |it| it.founds.take())
    }

    fn harness(&self, group: GroupId) -> Host {
        let node = self.node;
        let ledger = self.world.installation(node, |it| Arc::clone(&it.ledger));
        self.world.machines.get(node).with(Member { ledger, node, group })
    }

    fn machine(&self, group: GroupId) -> GroupMachine {
        if self.world.setup.is_managed {
            let both = Upgrade::<Lists, LaterLists>::new(Lists::default());
            let both = Port::new(&self.harness(group), Some(both));
            GroupMachine::managed(Managed::new(both).upgrade_on_command(true))
        } else {
            GroupMachine::plain(self.lists(group))
        }
    }

    fn lists(&self, group: GroupId) -> Port<InMemory<Lists>> {
        Port::new(&self.harness(group), Some(InMemory(Lists::default())))
    }

    fn free_bytes(&self) -> impl Fn() -> std::io::Result<u64> + Send + Sync + use<> {
        let machine = Arc::clone(self.world.machines.get(self.node));
        move || Ok(machine.faults().free_bytes.unwrap_or(AMPLE_BYTES))
    }

    fn is_damage(&self, error: &impl Debug) -> bool {
        let words = format!("{error:?}");
        self.world.installation(self.node, |it| it.was_damaged)
            && ["Damaged", "Corrupt"].iter().any(|it| words.contains(it))
    }

    fn on_error(&self, error: &impl Debug) {
        let observed = format!("node {}: {error:?}", self.node);
        self.world.shared.log(format_args!("{observed}"));
        if !is_simulated(error) && !EXCUSED.iter().any(|it| observed.contains(it)) {
            self.world.shared.violate("only faults stop members", &observed);
        }
    }
}
