//! Builds and starts a host.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::{Inbox, LogStore, PeerAddress, StorageFailure, StoreError, Transport};
use raft_core::{Config, GroupId, Identity, Incarnation, Prng, Settings};
use raft_server_node::hosted::{Directories, DirectoryWatch, Guarded, SnapshotPermits};
use raft_server_node::{BoxError, HeldDirectory, NodeThread, SimulatedHost, SnapshotOptions};
use raft_storage::SnapshotStores;
use raft_storage::shared_log::{SharedLog, SharedLogOptions};

use crate::connections::{HostInbox, Liveness, UnknownGroups, Watcher, Wires};
use crate::error::HostStartError;
use crate::host::GroupHost;
use crate::limits::HostLimits;
use crate::log::{Disk, DiskOptions, LogQueue, write_log};
use crate::parts::{AdjustHistory, AdjustSnapshots, Operating, Parts};
use crate::registry::{CHECKPOINTS, Registry};
use crate::scheduling::Scheduler;
use crate::supervisor::{Supervisor, silent_ticks_max};
use crate::threads::{Flush, Machine, Simulation};
use crate::watch::Watch;

type StartTransport =
    Box<dyn FnOnce(Arc<dyn Inbox>) -> Result<Arc<dyn Transport>, BoxError> + Send>;

/// Describes a host; [`start`](Self::start) starts it.
pub struct GroupHostBuilder {
    identity: Identity,
    settings: Settings,
    limits: HostLimits,
    seed: u64,
    peers: Vec<PeerAddress>,
    sleep_after: Option<Duration>,
    keeps_liveness: bool,
    spreads_leaders: bool,
    collects_removed: bool,
    recording_bytes_max: Option<usize>,
    store: Option<Box<dyn LogStore>>,
    snapshots: Option<Arc<dyn SnapshotStores>>,
    directories: Directories,
    pub(crate) disk: DiskOptions,
    /// Applied before those of the embedder.
    pub(crate) disk_options: AdjustSnapshots,
    snapshot_options: AdjustSnapshots,
    pub(crate) history_options: Vec<AdjustHistory>,
    transport: Option<StartTransport>,
    simulation: Option<Simulation>,
    shared_flush: Option<Flush>,
    pub(crate) operating: Operating,
}

impl GroupHost {
    /// A builder for your own log store or transport; with ours, prefer `GroupHost::over_quic_with`.
    ///
    /// The identity of the host comes from `open_host` of a log store on disk, or from
    /// [`new_identity`](raft_storage::new_identity) for one in memory. The group in it does not count. An empty log
    /// refuses a constant.
    #[must_use]
    pub fn builder(identity: Identity) -> GroupHostBuilder {
        GroupHostBuilder {
            identity,
            settings: Self::settings(),
            limits: HostLimits::default(),
            seed: RandomState::new().hash_one(identity.node),
            peers: Vec::new(),
            sleep_after: None,
            keeps_liveness: true,
            spreads_leaders: true,
            collects_removed: false,
            recording_bytes_max: None,
            store: None,
            snapshots: None,
            directories: Directories::default(),
            disk: DiskOptions::default(),
            disk_options: Box::new(|options| options),
            snapshot_options: Box::new(|options| options),
            history_options: Vec::new(),
            transport: None,
            simulation: None,
            shared_flush: None,
            operating: Operating::default(),
        }
    }
}

impl GroupHostBuilder {
    /// The store of the [shared log](raft_storage::shared_log). Required.
    #[must_use]
    pub fn store(mut self, store: impl LogStore) -> Self {
        self.store = Some(Box::new(store));
        self
    }

    /// Where the groups keep their snapshots. Required, and as durable as the log.
    #[must_use]
    pub fn snapshots(mut self, stores: impl SnapshotStores) -> Self {
        self.snapshots = Some(Arc::new(stores));
        self
    }

    /// As [`NodeBuilder::watch_directory`](raft_server_node::NodeBuilder::watch_directory), for the host and all its groups: for
    /// an engine whose files are outside of the host's directory.
    #[must_use]
    pub fn watch_directory(mut self, directory: HeldDirectory) -> Self {
        self.directories.add(directory);
        self
    }

    /// Changes the options of each group: `|options| options.bytes_per_second_max(rate)`.
    #[must_use]
    pub fn snapshot_options(
        mut self,
        change: impl Fn(SnapshotOptions) -> SnapshotOptions + Send + Sync + 'static,
    ) -> Self {
        self.snapshot_options = Box::new(change);
        self
    }

    /// Starts the transport, once the log is recovered. Required. Any transport with host messages serves.
    #[must_use]
    pub fn connect<T: Transport>(
        mut self,
        start: impl FnOnce(Arc<dyn Inbox>) -> Result<T, BoxError> + Send + 'static,
    ) -> Self {
        self.transport = Some(Box::new(|inbox| Ok(Arc::new(start(inbox)?))));
        self
    }

    /// The first value of [`GroupHost::set_peers`]. This host may be among them.
    #[must_use]
    pub fn peers(mut self, peers: Vec<PeerAddress>) -> Self {
        self.peers = peers;
        self
    }

    /// The settings of every group, in place of [`GroupHost::settings`]. Their times also are those by which hosts watch
    /// each other, so all hosts need about the same.
    #[must_use]
    pub fn settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }

    /// The budgets that the groups share.
    #[must_use]
    pub const fn limits(mut self, limits: HostLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Lets state machines with one storage engine share a write. Their
    /// [`flush`](raft_core::ports::StateMachine::flush) only adds to a common batch, and this function writes that batch.
    /// The host calls it once for all groups that have flushed meanwhile, before their callers get outputs and before it
    /// calls their state machines again.
    ///
    /// No call follows a restore or a write that has to be durable. Such a write must itself write the batch first, and
    /// must wait for a call in progress.
    ///
    /// Calls may block, and do not overlap. Other groups may add to the batch during a call. After an error or a panic,
    /// each group stops at its next flush, until the host is started again.
    #[must_use]
    pub fn shared_flush(
        mut self,
        flush: impl FnMut() -> Result<(), StorageFailure> + Send + 'static,
    ) -> Self {
        self.shared_flush = Some(Box::new(flush));
        self
    }

    /// Whether the hosts watch each other in place of the heartbeats and election timers of their groups, and share one
    /// window on each link. By default they do, if the settings have `pre_vote` and `check_quorum`. Otherwise this host
    /// acts like one of release 0.1.2.
    #[must_use]
    pub const fn host_liveness(mut self, keeps: bool) -> Self {
        self.keeps_liveness = keeps;
        self
    }

    /// Lets a group without [host liveness](Self::host_liveness) sleep, once it is idle and has had no request for this
    /// time. The next request wakes it. Set it on all hosts. By default such a group always sends heartbeats.
    #[must_use]
    pub const fn sleep_after(mut self, time: Duration) -> Self {
        self.sleep_after = Some(time);
        self
    }

    /// Whether a host that leads more groups than another one transfers leaderships to it. By default it does.
    #[must_use]
    pub const fn spread_leaders(mut self, spreads: bool) -> Self {
        self.spreads_leaders = spreads;
        self
    }

    /// Whether the host [destroys](GroupHost::destroy_removed) each member whose proof of removal has held for five
    /// election timeouts. By default it does not. Remove the state machine's data after
    /// [`HostEvent::GroupDestroyed`](crate::HostEvent::GroupDestroyed).
    #[must_use]
    pub const fn collect_removed(mut self, collects: bool) -> Self {
        self.collects_removed = collects;
        self
    }

    /// Has the groups [record](raft_core::recording) in memory, each in an equal share of so many bytes, but in at least a
    /// few KiB. [`NodeHandle::recording`](raft_server_node::NodeHandle::recording) returns the file of one group, also after
    /// it has stopped. By default they do not record.
    #[must_use]
    pub const fn recording(mut self, bytes_max: usize) -> Self {
        self.recording_bytes_max = Some(bytes_max);
        self
    }

    /// Runs the host on a simulated machine, with this seed, which differs at each start. `machine` returns that machine as
    /// one group sees it, or for `None` the host itself. See
    /// [`NodeBuilder::simulated`](raft_server_node::NodeBuilder::simulated).
    #[must_use]
    pub fn simulated<H: SimulatedHost>(
        mut self,
        seed: u64,
        machine: impl Fn(Option<GroupId>) -> H + Send + Sync + 'static,
    ) -> Self {
        self.seed = seed;
        self.simulation = Some(Box::new(move |group| Arc::new(machine(group))));
        self
    }

    /// Reads the whole log and starts the transport, on the current Tokio runtime. No group runs yet:
    /// [`recover`](GroupHost::recover) starts those in the log.
    ///
    /// # Errors
    /// When a required part is missing, a setting is invalid, or a store or the transport fails.
    ///
    /// # Panics
    /// Outside of a Tokio runtime, and on one without timers.
    pub async fn start(mut self) -> Result<GroupHost, HostStartError> {
        let store = self.store.take().ok_or(HostStartError::Missing("a log store"))?;
        let snapshots = self.snapshots.clone().ok_or(HostStartError::Missing("snapshot stores"))?;
        let connect = self.transport.take().ok_or(HostStartError::Missing("a transport"))?;
        let config = self.check()?;
        // A simulation numbers the disks of its machines.
        let incarnation = self.simulation.is_none().then_some(self.identity.incarnation);
        if self.simulation.is_some() {
            // It decides by itself what happens to its disks.
            self.directories = Directories::default();
        } else {
            self.directories.add_log(&*store);
        }
        let machine =
            Arc::new(Machine::new(self.identity.node, &self.limits, self.simulation.take()));
        if let Some(flush) = self.shared_flush.take() {
            // It may be the last owner of the engine.
            let mut flush = Guarded::new(flush, self.directories.clone());
            machine.share_flush(Box::new(move || (*flush)()));
        }
        let (options, disk) = (self.limits.log, std::mem::take(&mut self.disk));
        let open = move || open(store, incarnation, &*snapshots, options, disk);
        let opened = machine.call(NodeThread::Log, None, open);
        let (log, disk) = opened.await.map_err(HostStartError::Interrupted)??;
        let spreads_leaders = self.spreads_leaders;
        let parts = Arc::new(self.into_parts(machine, &log, &disk));

        let watch = watch_directories(&parts)?;
        let (identity, unknown) = (parts.identity, Arc::clone(&parts.unknown));
        let inbox = HostInbox { identity, watcher: Arc::downgrade(&parts.watcher), unknown };
        let transport = connect(Arc::new(inbox)).map_err(HostStartError::Transport)?;
        if let Some(message_bytes_max) = transport.message_bytes_max() {
            config.check_transport(message_bytes_max)?;
        }
        parts.watcher.wires.transport.get_or_init(|| transport);
        let queue = Arc::clone(&parts.log);
        parts.machine.start_workers(move |tasks| queue.submit(tasks));
        let writer = write_log(log, disk, Arc::clone(&parts.log), Arc::clone(&parts.machine));
        parts.machine.spawn_work(NodeThread::Log, None, Box::pin(writer));
        parts.machine.spawn(Supervisor::new(Arc::clone(&parts), spreads_leaders, watch).run());
        Ok(GroupHost::new(parts))
    }

    fn check(&self) -> Result<Config, HostStartError> {
        if let Some(name) = self.limits.zero() {
            return Err(HostStartError::ZeroLimit(name));
        }
        if self.sleep_after.is_some() && !(self.settings.pre_vote && self.settings.check_quorum) {
            return Err(HostStartError::SleepWithoutPreVote);
        }
        Ok(Config::new(self.identity, self.seed, self.settings.clone())?)
    }

    fn into_parts(self, machine: Arc<Machine>, log: &SharedLog, disk: &Disk) -> Parts {
        let Self { identity, settings, limits, disk_options, snapshot_options, .. } = self;
        let registry =
            Arc::new(Registry::new(identity, log.groups().chain(log.damaged()), log.tombstones()));
        let wires = Arc::new(Wires::new(identity, &limits));
        wires.list_peers(self.peers);
        let watch = Watch::new(identity.node, silent_ticks_max(&settings));
        let liveness =
            Liveness::new(self.keeps_liveness && settings.pre_vote && settings.check_quorum);
        let watcher = Arc::new(Watcher::new(watch, wires, liveness, Arc::clone(&disk.space)));
        let mut scheduler = Scheduler::new(
            Arc::clone(&watcher),
            &limits,
            self.sleep_after,
            self.recording_bytes_max,
        );
        scheduler.space = Arc::clone(&disk.space);
        scheduler.budget.set_groups(registry.len());
        let permits = Arc::new(SnapshotPermits::new(
            limits.snapshots_capturing_max,
            limits.snapshots_receiving_max,
        ));
        Parts {
            identity,
            settings,
            limits,
            seeds: Mutex::new(Prng::new(self.seed)),
            snapshot_permits: Arc::clone(&permits),
            snapshot_options: Box::new(move |options| {
                snapshot_options(disk_options(options)).hosted(Arc::clone(&permits))
            }),
            history_options: self.history_options,
            machine,
            log: Arc::new(LogQueue::new(Arc::clone(&disk.space))),
            snapshots: Mutex::new(self.snapshots),
            unknown: Arc::new(UnknownGroups::new(Arc::clone(&registry))),
            directories: Mutex::new(self.directories),
            registry,
            watcher,
            scheduler: Arc::new(scheduler),
            started: tokio::time::Instant::now(),
            confirmed: Mutex::default(),
            recoveries: Arc::default(),
            operating: Operating { collects_removed: self.collects_removed, ..self.operating },
            shutdown: tokio::sync::Notify::new(),
            stopped: tokio::sync::watch::Sender::new(None),
        }
    }
}

/// A change counts as a failure of the log, which stops all groups.
fn watch_directories(parts: &Parts) -> Result<DirectoryWatch, HostStartError> {
    let log = Arc::downgrade(&parts.log);
    let on_change = move |changed| {
        let operation = "checking the directories".to_owned();
        let error = StoreError::Io { operation, source: Box::new(changed) };
        if let Some(log) = log.upgrade() {
            log.failure.send_replace(Some(Arc::new(error)));
        }
    };
    let watch = parts.directories().watch(format!("raft-{}-check", parts.identity.node), on_change);
    watch.map_err(|error| HostStartError::Interrupted(error.to_string()))
}

/// Recovers the log, and removes the snapshots that an interrupted creation or destruction has left. `incarnation` is
/// that of the store, if it has to be checked.
fn open(
    store: Box<dyn LogStore>,
    incarnation: Option<Incarnation>,
    snapshots: &dyn SnapshotStores,
    options: SharedLogOptions,
    disk: DiskOptions,
) -> Result<(SharedLog, Disk), HostStartError> {
    let log = SharedLog::open(store, options)?;
    let groups: BTreeSet<_> = log.groups().chain(log.damaged()).collect();
    let is_empty = groups.is_empty() && log.tombstones().next().is_none();
    if let Some(constant) = incarnation.filter(|it| is_empty && it.looks_constant()) {
        return Err(HostStartError::ConstantIncarnation(constant));
    }
    for (group, incarnation) in snapshots.list()?.into_iter().filter(|it| !groups.contains(it)) {
        if incarnation != CHECKPOINTS {
            snapshots.remove(group, incarnation)?;
        }
    }
    let disk = Disk::open(disk, log.directory());
    Ok((log, disk))
}

impl fmt::Debug for GroupHostBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupHostBuilder")
            .field("identity", &self.identity)
            .field("limits", &self.limits)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}
