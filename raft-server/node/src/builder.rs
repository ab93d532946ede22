//! Builds and starts a node.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{
    BootstrapFingerprint, Inbox, LogStore, PeerAddress, SnapshotSource, StateMachine,
    StorageFailure, Transport,
};
use raft_core::{
    Config, ConfigError, FollowerProposals, FollowerReads, Identity, LogIndex, Membership,
    Retention, Settings,
};
use raft_storage::data_directory::HeldDirectory;
use tracing::Span;

use crate::bootstrap::Bootstrap;
use crate::clock::Clock;
use crate::directories::{Directories, guard};
use crate::driver::HostedDriver;
use crate::driver::ages::Ages;
use crate::driver::pending_requests::PendingRequests;
use crate::driver::{Connections, Driver};
use crate::error::{BoxError, StartError};
use crate::handle::NodeHandle;
use crate::host::{Host, SimulatedHost};
use crate::hosted::{Hosting, StartSchedule};
use crate::life::{LifeOptions, Surroundings};
use crate::mailbox::{LogHolds, QueueLimits};
use crate::managed::view::ManagedView;
use crate::new_cluster::NewCluster;
use crate::peers::peer_set::PeerSet;
use crate::recordings::{Keeper, RecordingOptions};
use crate::shared::Shared;
use crate::snapshots::SnapshotOptions;
use crate::start::{LogSource, StartTransport, Starter};
use crate::threads::digests::DigestSchedule;
use crate::threads::worker::EndTime;
use crate::witness::NoState;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::builder";

/// How long a proposal or a read may take by default, and how long a shutdown waits for the ports.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(5);
const SHUTDOWN_TIME_MAX: Duration = Duration::from_secs(5);

/// The entry point: [`Node::builder`] describes a node, [`NodeBuilder::start`] starts it, and a
/// [`NodeHandle`] uses it.
#[derive(Debug)]
pub enum Node {}

impl Node {
    /// A builder for your own log store or transport; with ours, prefer `Node::over_quic_with`.
    ///
    /// ```no_run
    /// # use std::sync::Arc;
    /// # use raft_core::ports::{Inbox, LogStore, StateMachine, Transport};
    /// # use raft_core::{Identity, Membership, NodeId};
    /// # use raft_server_node::{BoxError, NewCluster, Node, NodeHandle};
    /// # async fn example(
    /// #     log: (impl LogStore, Identity),
    /// #     state_machine: impl StateMachine,
    /// #     connect: fn(Arc<dyn Inbox>) -> Result<Arc<dyn Transport>, BoxError>,
    /// #     creates: bool,
    /// # ) -> Result<(), BoxError> {
    /// // Both come from `open_node` of a log store of the crate `raft-storage`. An empty log refuses a
    /// // constant identity, with which a node that has lost its data would vote.
    /// let (store, identity) = log;
    /// let mut builder = Node::builder()
    ///     .identity(identity, Node::settings())
    ///     .store(store)
    ///     .state_machine(state_machine)
    ///     .transport(connect);
    /// // The operator asks for this once, with an argument of the program.
    /// if creates {
    ///     let founders = Membership::of_voters([1, 2, 3].map(NodeId));
    ///     builder = builder.create_cluster(NewCluster::empty(founders));
    /// }
    /// let node: NodeHandle = builder.start().await?;
    /// let output = node.propose("add 1".into()).await?;
    /// # drop(output);
    /// node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Tasks and threads
    ///
    /// [`NodeBuilder::start`] spawns one task on the current Tokio runtime, which must have timers
    /// enabled: the driver, which owns the core and calls the transport. It also starts three
    /// threads, named `raft-<node>-log`, `raft-<node>-read` and `raft-<node>-apply`. The first one
    /// calls the [`LogStore`], the second one its [`LogReader`](raft_core::ports::LogReader), and
    /// the third one the [`StateMachine`]. With a snapshot store there is a fourth one,
    /// `raft-<node>-snapshot`, which writes snapshots. With a log on disk, `raft-<node>-check`
    /// [watches its directory](NodeBuilder::watch_directory). The ports may block; a slow one delays neither the
    /// others nor the runtime, and one that never returns keeps neither the runtime nor the process from
    /// ending. [`Transport::send`] must not block.
    ///
    /// # Back-pressure
    ///
    /// Every queue has a bound. A node refuses a request that exceeds one with
    /// [`Refusal::Busy`](raft_core::Refusal::Busy), and the caller retries after a pause. The
    /// bounds are [`QueueLimits`] for requests, and
    /// [`Limits::unapplied_bytes_max`](raft_core::Limits::unapplied_bytes_max) for the commands
    /// that a leader has accepted and not yet applied: it covers slow followers, a slow disk and a
    /// slow state machine.
    ///
    /// # Failures
    ///
    /// A node that cannot continue safely stops: its log store fails, its state machine fails or
    /// panics, or an assertion of the core is broken. The process continues.
    /// [`NodeHandle::stopped`] returns the reason; the embedder starts a new node or exits. A
    /// failed write is not retried: only a restart reads what the disk holds.
    ///
    /// # Shutdown
    ///
    /// [`NodeHandle::shutdown`] waits for pending requests, threads and ports. Dropping the last
    /// handle starts the same without waiting for it. If the runtime is dropped first, that drop
    /// blocks until the threads have finished the call that they are in. Neither waits longer than
    /// [`NodeBuilder::shutdown_time_max`].
    #[must_use]
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    /// The settings that most embedders want: every node serves commands and linearizable reads.
    /// Commands whose leader is lost [wait for their outcome](Settings::awaits_outcomes).
    /// Heartbeats [overtake entries](Settings::urgent_heartbeats).
    #[must_use]
    pub fn settings() -> Settings {
        let mut settings = Settings::default();
        settings.follower_proposals = FollowerProposals::Forward;
        settings.follower_reads = FollowerReads::ReadIndex;
        settings.awaits_outcomes = true;
        settings.urgent_heartbeats = true;
        settings
    }
}

/// Describes a node; [`NodeBuilder::start`] starts it. See [`Node::builder`].
#[derive(Default)]
pub struct NodeBuilder {
    host: Host,
    config: Option<Result<Config, ConfigError>>,
    bootstrap: Option<Bootstrap>,
    digest_interval: Option<NonZeroU64>,
    kept_at_start: Option<Retention>,
    pub(crate) life: LifeOptions,
    pub(crate) managed: Option<Arc<ManagedView>>,
    peers: Vec<PeerAddress>,
    queues: QueueLimits,
    recording: Option<RecordingOptions>,
    state_machine: Option<Box<dyn StateMachine>>,
    is_machine_held: bool,
    directories: Directories,
    is_witness: bool,
    log: Option<LogSource>,
    schedule: Option<StartSchedule>,
    worker: Option<Box<dyn FnOnce(HostedDriver) + Send>>,
    snapshots: Option<SnapshotOptions>,
    transport: Option<StartTransport>,
    response_time_max: Option<Duration>,
    shutdown_time_max: Option<Duration>,
}

impl NodeBuilder {
    /// The identity of the node, its seed, its timeouts and its limits. This or
    /// [`identity`](Self::identity) is required.
    #[must_use]
    pub fn config(mut self, config: Config) -> Self {
        self.config = Some(Ok(config));
        self
    }

    /// As [`config`](Self::config), with a random seed. The identity comes from `open_node` of a log store;
    /// for the settings see [`Node::settings`]. The start fails if they are invalid.
    #[must_use]
    pub fn identity(mut self, identity: Identity, settings: Settings) -> Self {
        let seed = RandomState::new().hash_one(identity.node);
        self.config = Some(Config::new(identity, seed, settings));
        self
    }

    /// The id of the node, once the builder has a valid configuration.
    #[must_use]
    pub fn node(&self) -> Option<raft_core::NodeId> {
        Some(self.config.as_ref()?.as_ref().ok()?.identity().node)
    }

    /// Makes this node a founder of a new cluster. It is a step that an operator takes **once** at each founder, for example
    /// with an argument of the program. Never take it because the store is empty: so is that of a node which has lost its
    /// disk. Without it, a node with an empty store waits for a leader that adds or admits it.
    ///
    /// On a store that is not empty the start fails with [`StartError::NotEmpty`]. Only the same creation may be repeated,
    /// until the node has an entry of the first leader: a crash may have interrupted it.
    ///
    /// Nodes with different founders refuse each other ([`BootstrapFingerprint::of_log`]). The last call of this,
    /// [`bootstrap`](Self::bootstrap) and [`bootstrap_from`](Self::bootstrap_from) counts.
    #[must_use]
    pub fn create_cluster(mut self, cluster: NewCluster) -> Self {
        self.bootstrap = Some(cluster.bootstrap);
        self
    }

    /// Begins an [empty cluster](NewCluster::empty) *implicitly*: whenever the log store is empty. A store that holds
    /// anything is not changed. Prefer [`create_cluster`](Self::create_cluster): a node that has lost its disk takes this
    /// step again if the program makes this call at every start, and only its peers can tell it so.
    #[must_use]
    pub fn bootstrap(mut self, membership: Membership) -> Self {
        self.bootstrap = Some(Bootstrap::implicit(membership, None));
        self
    }

    /// As [`bootstrap`](Self::bootstrap), for a cluster that [begins with a state](NewCluster::from_state). `state` is called
    /// only if the log is empty. It may return a backup, so terms begin at [a floor](crate::recovery::clock_floor).
    ///
    /// Every founder passes the same state. A node that replaces a founder may call it: the leader replaces its state by a
    /// snapshot.
    #[must_use]
    pub fn bootstrap_from(
        mut self,
        membership: Membership,
        state: impl FnOnce(&mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure>
        + Send
        + 'static,
    ) -> Self {
        self.bootstrap = Some(Bootstrap::implicit(membership, Some(Box::new(state))));
        self
    }

    /// Members compare the [digests](StateMachine::state_digest) of their states after each entry whose index is a
    /// multiple of this. The default is 10,000, or a multiple of it while a digest takes more than 50 ms. Each digest ends a
    /// batch of the state machine.
    #[must_use]
    pub const fn digest_interval(mut self, entries: NonZeroU64) -> Self {
        self.digest_interval = Some(entries);
        self
    }

    /// Keeps the log from the index `from` on, within a budget, until a [stream](NodeHandle::commands) has read
    /// past it. Otherwise a node that restarts may compact what its consumer has not processed, before that can
    /// open its stream. The node reads these entries once in the background, to learn their size.
    #[must_use]
    pub const fn keep_commands(mut self, from: LogIndex, bytes_max: u64) -> Self {
        let after = LogIndex(from.get().saturating_sub(1));
        self.kept_at_start = Some(Retention { after, bytes_max });
        self
    }

    /// Nodes to connect to while the log holds no configuration, and the addresses of members to
    /// which the configuration gives none. A member that it gives another address is dialled at both
    /// ([`Transport::set_further_addresses`]), so that members which have moved find each other. The default is none,
    /// for a transport that needs no addresses.
    ///
    /// Otherwise the peers are the members, under the incarnation that the configuration pins
    /// ([`Transport::set_peers`]).
    #[must_use]
    pub fn peers(mut self, peers: Vec<PeerAddress>) -> Self {
        self.peers = peers;
        self
    }

    /// Bounds of the queues and of pending requests. The default is [`QueueLimits::default`].
    #[must_use]
    pub fn queues(mut self, queues: QueueLimits) -> Self {
        self.queues = queues;
        self
    }

    /// Has the node [record](raft_core::recording) its last minutes, without commands, so that an incident can be replayed:
    /// `.recording(RecordingOptions::in_directory("data/recordings"))`. By default it does not.
    #[must_use]
    pub fn recording(mut self, options: RecordingOptions) -> Self {
        self.recording = Some(options.held());
        self
    }

    /// The state machine, which the cluster replicates. Required. It is called on its own thread,
    /// unless it [never blocks](StateMachine::never_blocks), and dropped there.
    #[must_use]
    pub fn state_machine(mut self, state_machine: impl StateMachine) -> Self {
        self.state_machine = Some(Box::new(state_machine));
        self
    }

    /// For a host whose state machine keeps the [record](crate::hosted::ManagedRecord) itself, as a shard does.
    #[must_use]
    pub fn managed_through(mut self, view: Arc<ManagedView>) -> Self {
        self.managed = Some(view);
        self
    }

    /// Stops the node with [`StopReason::DirectoryChanged`](crate::StopReason::DirectoryChanged) if this directory is covered by
    /// a mount, replaced or deleted. The node also checks it before it opens, captures or restores the state machine, and does not
    /// drop the state machine after a change.
    ///
    /// The [directory of the log](LogStore::directory), that of `Node::over_quic_with` and that of a
    /// [managed machine](crate::typed::Managed::directory) are watched without this call. Use it for an engine whose files are
    /// elsewhere, and open that engine at [`HeldDirectory::path`].
    #[must_use]
    pub fn watch_directory(mut self, directory: HeldDirectory) -> Self {
        self.directories.add(directory);
        self
    }

    /// Declares that the state machine reaches its files only through a [`HeldDirectory`], and never resolves that path. It is
    /// then dropped also after a directory has changed.
    #[must_use]
    pub const fn state_machine_is_held(mut self) -> Self {
        self.is_machine_held = true;
        self
    }

    /// Makes the node a *witness*, in place of a state machine. It votes and stores the recent log, and refuses commands, reads
    /// and backups. The cluster must know it as one: see [`NodeHandle::add_witness`] and [`Membership::with_witness`].
    ///
    /// It needs a [snapshot store](Self::snapshots), which only records its kind. With the stores of the other kind, a start
    /// fails with [`StartError::OtherKind`].
    ///
    /// It watches the [disk of its snapshot options](SnapshotOptions::disk), or else the [directory](LogStore::directory) of
    /// its log. While less than the reserve is free, it keeps no entries for a full member that does not respond. It refuses
    /// entries that do not fit, until its leader lets it drop others.
    #[must_use]
    pub const fn witness(mut self) -> Self {
        self.is_witness = true;
        self
    }

    /// The log store. Required. It is called on its own thread, unless it [never blocks](LogStore::never_blocks), and
    /// dropped there.
    #[must_use]
    pub fn store(mut self, store: impl LogStore) -> Self {
        self.log = Some(LogSource::Store(Box::new(store)));
        self
    }

    /// Where the node keeps snapshots. Without it, which is the default, the node compacts no log and
    /// neither sends nor receives snapshots: every member keeps its whole log.
    ///
    /// A state machine that is not durable itself is captured whenever the log exceeds what its
    /// [`CompactionPolicy`](raft_core::CompactionPolicy) keeps, and restored at the start. For small
    /// machines in tests a store in memory suffices; a log on a disk needs snapshots on a disk.
    #[must_use]
    pub fn snapshots(mut self, options: SnapshotOptions) -> Self {
        self.snapshots = Some(options);
        self
    }

    /// Starts the transport. Required. `start` is called on the runtime once the log has been
    /// recovered, so that a node whose data cannot be used never becomes visible to its peers. Its
    /// argument receives the messages of the peers.
    #[must_use]
    pub fn transport(
        mut self,
        start: impl FnOnce(Arc<dyn Inbox>) -> Result<Arc<dyn Transport>, BoxError> + Send + 'static,
    ) -> Self {
        self.transport = Some(Box::new(start));
        self
    }

    /// As [`transport`](Self::transport), for a function that returns the transport's own type:
    /// `.connect(move |inbox| Ok(hub.join(identity, inbox)))`.
    #[must_use]
    pub fn connect<T: Transport>(
        self,
        start: impl FnOnce(Arc<dyn Inbox>) -> Result<T, BoxError> + Send + 'static,
    ) -> Self {
        self.transport(|inbox| Ok(Arc::new(start(inbox)?)))
    }

    /// How long a proposal or a read may take, from the time at which the node takes it from its queue.
    /// Then a proposal ends with [`ProposeError::Unknown`](crate::ProposeError::Unknown) and a read with
    /// [`ReadError::TimedOut`](crate::ReadError::TimedOut), if nothing has ended it before: its entry is
    /// committed, and the state machine does not get to it. Set it to more than the longest command takes:
    /// a leader whose state machine is [stalled](crate::Health::Stalled) for so long gives way to a healthier voter.
    /// The default is 5 seconds, or ten times
    /// [`election_timeout_min`](raft_core::Settings::election_timeout_min) if that is longer. With the default, a command
    /// of 64 KiB or more gets another second for each 16 KB, so that it can pass a narrow link.
    #[must_use]
    pub fn response_time_max(mut self, time_max: Duration) -> Self {
        self.response_time_max = Some(time_max);
        self
    }

    /// How long a shutdown, and a drop of the runtime, wait for calls of the ports to return. Then the
    /// thread of such a call is left behind, and the node stops with
    /// [`StopReason::ShutdownTimedOut`](crate::StopReason::ShutdownTimedOut). That is no danger to data:
    /// for the ports it is like a crash, if the process ends. The default is 5 seconds.
    #[must_use]
    pub fn shutdown_time_max(mut self, time_max: Duration) -> Self {
        self.shutdown_time_max = Some(time_max);
        self
    }

    /// Runs the node on a simulated machine instead of this one: the work of its threads runs on tasks,
    /// and its clock is that of the host. Everything else is as in production.
    #[must_use]
    pub fn simulated(mut self, host: impl SimulatedHost) -> Self {
        self.host.simulate(host);
        self
    }

    /// Makes the node one of the groups of a host.
    #[must_use]
    pub fn hosted(mut self, hosting: Hosting) -> Self {
        let Hosting { log, pool, schedule } = hosting;
        (self.log, self.host.pool) = (Some(LogSource::Shared(log)), Some(pool));
        self.schedule = Some(schedule);
        self
    }

    /// Passes the driver of a [hosted](Self::hosted) node to a worker, in place of a task.
    #[must_use]
    pub fn worker(mut self, adopt: impl FnOnce(HostedDriver) + Send + 'static) -> Self {
        self.worker = Some(Box::new(adopt));
        self
    }

    /// Recovers the log, reads the applied index of the state machine, and starts the node as a
    /// follower on the current Tokio runtime. The recovery of a long log takes time and cannot be
    /// interrupted: dropping this future blocks until it has finished, or until
    /// [`NodeBuilder::shutdown_time_max`] is over.
    ///
    /// # Errors
    /// When a required part is missing, the parts contradict each other, or a port fails.
    /// [`StartError`] lists the causes.
    ///
    /// # Panics
    /// Outside of a Tokio runtime, and on one without timers.
    pub async fn start(mut self) -> Result<NodeHandle, StartError> {
        // Its parent may have been created after the options were set.
        self.recording = self.recording.map(RecordingOptions::held);
        let directories = self.take_directories();
        let started = self.start_in(&directories).await;
        // A store that has failed meanwhile has failed because of the change.
        started.map_err(|error| {
            directories.last_check().err().map_or(error, StartError::DirectoryChanged)
        })
    }

    async fn start_in(mut self, directories: &Directories) -> Result<NodeHandle, StartError> {
        let config = self.take_config()?;
        let log = self.log.ok_or(StartError::Missing("a log store"))?;
        let state_machine = self.state_machine.ok_or(StartError::Missing("a state machine"))?;
        let transport = self.transport.ok_or(StartError::Missing("a transport"))?;
        let (node, is_simulated) = (config.identity().node, self.host.is_simulated());
        let bootstrap = self.bootstrap.map(|it| it.at(&config, is_simulated)).transpose()?;
        self.life.supports.extend(self.managed.as_deref().map(ManagedView::support));
        self.life.check()?;
        Clock::check(&config)?;
        let span = span_of(config.identity(), &self.host);
        let end_time = EndTime::new(self.shutdown_time_max.unwrap_or(SHUTDOWN_TIME_MAX));
        self.managed.iter().for_each(|view| view.set_host(&self.host));
        let starter = Starter::new(&config, self.host, self.queues, self.snapshots, end_time);
        let machine = guard(state_machine, directories, self.is_machine_held, node, &starter)?;
        let digests = DigestSchedule::new(self.digest_interval, is_simulated);
        let (mut threads, opened) = starter.start_threads(log, bootstrap, machine, digests).await?;
        let started = span.in_scope(|| {
            let clock = Clock::start(starter.host.clone());
            let fingerprint = BootstrapFingerprint::of_log(&opened.recovered);
            let (mut core, retirement) = starter.create_core(config.clone(), opened, &clock)?;
            let life = starter.create_life(self.life, &core, retirement)?;
            let transport =
                starter.start_transport(transport, &config, fingerprint, life.porter())?;
            if let Some(message_bytes_max) = transport.message_bytes_max() {
                core.limit_messages(message_bytes_max);
            }
            self.recording.iter().for_each(|it| core.start_recording(it.memory_bytes_max));
            Ok((core, clock, transport, life))
        });
        let (core, clock, transport, mut life) = match started {
            Ok(started) => started,
            Err(error) => {
                threads.finish().await;
                return Err(error);
            }
        };
        let Starter { host, mailbox, counters, snapshots, refusals, log_room, .. } = starter;
        if let Some(snapshots) = &snapshots {
            snapshots.watch_space(&host);
        }
        let usual = RESPONSE_TIME_MAX.max(config.election_timeout_min.saturating_mul(10));
        let ages = self.response_time_max.map_or_else(|| Ages::extending_large(usual), Ages::new);
        let requests = PendingRequests::new(self.queues, ages, Arc::clone(&counters));
        let identity = config.identity();
        let holds = LogHolds::new(self.kept_at_start, &core);
        let mut shared =
            Shared::new(identity, mailbox, counters, snapshots, refusals, holds, &core);
        shared.set_host(&host);
        shared.managed = self.managed;
        shared.recordings =
            self.recording.map(|options| Arc::new(Keeper::new(options, identity.cluster)));
        let shared = Arc::new(shared);

        let membership = Arc::clone(&shared.membership);
        let status = core.status();
        let is_committed = status.membership_version <= status.commit_index;
        let peers =
            PeerSet::new(Arc::clone(&transport), node, self.peers, membership, is_committed);
        let drain_time_max = config.election_timeout_min.saturating_mul(2);
        let handle = NodeHandle::new(Arc::clone(&shared));
        let now = clock.now();
        life.begin(Surroundings { core: &core, transport: &*transport, shared: &shared, now });
        let connections = Connections { transport, peers, life };
        let driver =
            Driver::new(shared, core, clock, connections, threads, requests, drain_time_max);
        Box::new(driver.scheduled_by(self.schedule).within(log_room)).start(self.worker, span);
        handle.follow_agreement();
        handle.tick_as_leader();
        Ok(handle)
    }

    /// All directories that the node watches. A simulation decides by itself what happens to its disks.
    fn take_directories(&mut self) -> Directories {
        if self.host.is_simulated() {
            return Directories::default();
        }
        if let Some(LogSource::Store(store)) = &self.log {
            self.directories.add_log(&**store);
        }
        std::mem::take(&mut self.directories)
    }

    /// The configuration with the kind of the node. A witness gets what stands in for its state machine.
    fn take_config(&mut self) -> Result<Config, StartError> {
        let config = self.config.take().ok_or(StartError::Missing("a config"))??;
        if !self.is_witness && !config.is_witness() {
            return Ok(config);
        }
        if self.state_machine.replace(Box::new(NoState)).is_some() {
            return Err(StartError::Missing("a state machine or `witness()`, but not both,"));
        }
        self.snapshots
            .as_ref()
            .ok_or(StartError::Missing("a snapshot store to record its kind"))?;
        self.life.supports.clear();
        Ok(config.into_witness())
    }
}

fn span_of(Identity { node, group, .. }: Identity, host: &Host) -> Span {
    if host.pool.is_some() {
        tracing::info_span!(target: TARGET, parent: None, "raft", %node, %group)
    } else {
        tracing::info_span!(target: TARGET, parent: None, "raft", %node)
    }
}

impl fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("config", &self.config)
            .field("bootstrap", &self.bootstrap.as_ref().map(|bootstrap| &bootstrap.membership))
            .field("peers", &self.peers)
            .field("queues", &self.queues)
            .finish_non_exhaustive()
    }
}
