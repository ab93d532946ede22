//! The site of a run: its machines, their disks and their network. Here processes start, crash and lose their disks,
//! whether they are single nodes or hosts of groups.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem::replace;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft_core::ports::{ConnectionFailure, PeerAddress};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, NodeId};
use raft_server_groups::GroupHost;
use raft_server_node::{BoxError, NodeHandle, NodeTask, SnapshotOptions};
use tokio::sync::{Mutex as AsyncMutex, MutexGuard as AsyncMutexGuard};
use tokio::time::sleep;

use super::conditions::Conditions;
use super::disk::{Disk, FIRST_INCARNATION};
use super::log_faults::LogFaults;
use super::network::Network;
use super::observers::Observers;
use super::open_snapshots::OpenSnapshots;
use super::process::{Log, Ports, Process};
use super::scheduler::poll_or_report;
use super::settings::has_ample_space;
use super::shared::Shared;
use crate::simulation::{AMPLE_BYTES, Machine, Port, Snapshots};

/// They are numbered from 1.
pub(super) struct Machines {
    pub(super) shared: Arc<Shared>,
    pub(super) network: Arc<Network>,
    pub(super) observers: Observers,
    machines: BTreeMap<NodeId, Slot>,
}

struct Slot {
    machine: Arc<Machine>,
    place: Mutex<Place>,
    /// Held while a process starts.
    turn: AsyncMutex<()>,
}

/// What is on a machine.
pub(super) struct Place {
    pub(super) disk: Arc<Disk>,
    pub(super) process: Option<Process>,
    /// [`Machines::keep_running`] starts no process before this time.
    pub(super) down_until: Duration,
    /// Those of the latest process.
    snapshots: Option<OpenSnapshots>,
}

impl Machines {
    pub(super) fn new(
        shared: &Arc<Shared>,
        count: u64,
        observers: Observers,
        conditions: Conditions,
    ) -> Self {
        let network = Arc::new(Network::new(observers.clone(), shared, conditions));
        // It calls the inboxes of the nodes.
        let (mut task, of_run): (NodeTask, _) =
            (Box::pin(Arc::clone(&network).run()), Arc::clone(shared));
        tokio::spawn(poll_fn(move |context| poll_or_report(&of_run, &mut task, context)));
        let machine = |id| {
            let disk = Arc::new(Disk::empty(FIRST_INCARNATION));
            let place = Place { disk, process: None, down_until: Duration::ZERO, snapshots: None };
            let machine = Arc::new(Machine::new(Arc::clone(shared)));
            (NodeId(id), Slot { machine, place: place.into(), turn: AsyncMutex::new(()) })
        };
        let machines = (1..=count).map(machine).collect();
        Self { shared: Arc::clone(shared), network, observers, machines }
    }

    /// Sets whether the nodes on all machines have a history.
    pub(super) fn with_history(self, has_history: bool) -> Self {
        self.machines.values().for_each(|it| it.machine.set_history(has_history));
        self
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn get(&self, node: NodeId) -> &Arc<Machine> {
        &self.machines[&node].machine
    }

    pub(super) fn place(&self, node: NodeId) -> MutexGuard<'_, Place> {
        self.machines[&node].place.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn disk(&self, node: NodeId) -> Arc<Disk> {
        Arc::clone(&self.place(node).disk)
    }

    pub(super) fn process(&self, node: NodeId) -> Option<Process> {
        self.place(node).process.clone()
    }

    pub(super) fn host(&self, node: NodeId) -> Option<GroupHost> {
        self.process(node)?.host().cloned()
    }

    /// The handle of a member while it runs.
    pub(super) fn member(&self, node: NodeId, group: GroupId) -> Option<NodeHandle> {
        self.process(node)?.member(group)
    }

    /// The snapshots of a member, for as long as a part of the latest process has their store.
    pub(super) fn snapshots(&self, member: Identity) -> Weak<Snapshots> {
        self.place(member.node).snapshots.as_ref().map(|it| it.of(member)).unwrap_or_default()
    }

    /// That of a single node on a machine, or of a host.
    pub(super) fn identity(&self, node: NodeId) -> Identity {
        let incarnation = self.disk(node).incarnation;
        Identity { cluster: ClusterId(1), group: GroupId(0), node, incarnation }
    }

    /// Opens the disk for a process that starts. With `log_fails` some writes of its log fail.
    pub(super) fn ports(&self, node: NodeId, log_fails: bool) -> Result<Ports, BoxError> {
        let (identity, disk, machine) = (self.identity(node), self.disk(node), self.get(node));
        let host = machine.with(LogFaults {
            node,
            machine: Arc::clone(machine),
            shared: Arc::clone(&self.shared),
            observers: self.observers.clone(),
            fails: log_fails,
        });
        let log = match &disk.files {
            Some(files) => Log::InFiles(Port::new(&host, Some(files.open(identity)?))),
            None => Log::InMemory(Port::new(&host, Some(disk.log.restarted()))),
        };
        let snapshots = OpenSnapshots::new(machine, disk.snapshots.restarted());
        self.place(node).snapshots = Some(snapshots.clone());
        let peers = self.ids().into_iter().map(|id| PeerAddress::new(id, "")).collect();
        let (network, machine) = (Arc::clone(&self.network), Arc::clone(machine));
        Ok(Ports { identity, log, snapshots, network, machine, peers })
    }

    /// Lets a node measure the free space of its disk. Some can do so only while that has a limit.
    pub(super) fn measuring(
        &self,
        node: NodeId,
    ) -> impl Fn(SnapshotOptions) -> SnapshotOptions + use<> {
        let machine = Arc::clone(self.get(node));
        move |it| machine.measuring(it, has_ample_space(node).then_some(AMPLE_BYTES))
    }

    /// Waits until no process of a machine is starting, and keeps others from starting meanwhile.
    pub(super) async fn turn(&self, node: NodeId) -> AsyncMutexGuard<'_, ()> {
        self.machines[&node].turn.lock().await
    }

    /// Turns a machine on, once the tasks of its last process have ended, and launches a process. Does nothing if one runs.
    pub(super) async fn start(&self, node: NodeId, launch: impl Future<Output = ()>) {
        let _turn = self.turn(node).await;
        if self.process(node).is_none() {
            self.get(node).start().await;
            launch.await;
        }
    }

    /// Starts a program on a machine whenever none runs, for as long as the run lasts.
    pub(super) async fn keep_running(&self, node: NodeId, program: impl Fn() -> NodeTask) {
        let machine = self.get(node);
        loop {
            if machine.is_down() && self.shared.elapsed() >= self.place(node).down_until {
                self.crash(node);
                let launch = async {
                    self.shared.log(format_args!("host {node} starts"));
                    machine.spawn(program());
                };
                self.start(node, launch).await;
            }
            sleep(self.shared.millis(10..300)).await;
        }
    }

    /// Kills the process on a machine.
    pub(super) fn crash(&self, node: NodeId) {
        self.get(node).crash();
        self.observers.with(node).for_each(|observer| observer.on_crashed(node));
        self.network.leave(node, ConnectionFailure::PortClosed);
        let process = self.place(node).process.take();
        drop(process);
    }

    /// Ends a run. Its processes refer to it, and would never be dropped.
    pub(super) fn crash_all(&self) {
        self.machines.keys().for_each(|&node| self.crash(node));
    }

    /// Kills the process on a machine, and gives that an empty disk whose incarnation is later by so much.
    pub(super) fn wipe(&self, node: NodeId, later_by: u64) {
        let incarnation = Incarnation(self.disk(node).incarnation.get() + later_by);
        self.exchange(node, Arc::new(Disk::empty(incarnation)));
    }

    /// Kills the process on a machine, and gives that another disk. Returns the earlier one.
    pub(super) fn exchange(&self, node: NodeId, disk: Arc<Disk>) -> Arc<Disk> {
        self.crash(node);
        let mut place = self.place(node);
        place.down_until = Duration::ZERO;
        replace(&mut place.disk, disk)
    }
}
