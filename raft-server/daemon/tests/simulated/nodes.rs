//! The nodes of a run: key-value servers whose processes crash and start again.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_core::{
    Event, GroupId, Identity, Incarnation, Membership, NodeId, RoleKind, Settings, Term,
};
use raft_server_daemon::config::{Config, Member, with_defaults};
use raft_server_daemon::{Data, Environment, Server, start};
use raft_server_fixtures::crash_image;
use raft_server_fixtures::tls::{CLUSTER, Issuer};
use raft_server_node::{
    BoxError, EventStream, Node, NodeHandle, NodeThread, SnapshotOptions, StopReason, StreamedEvent,
};
use raft_server_protocol::commands::{HashResult, QueryResultBody, Revision};
use raft_server_protocol::space::SpaceMonitor;
use raft_server_service::service::{ServiceOptions, Services};
use raft_server_store::{KvOptions, KvReader, KvStateMachine};
use raft_storage::{MemLogStore, MemSnapshotStore};
use raft_testkit::node_swarm::{LossyUdp, Machine, Shared};
use raft_transport_quic::tls::TlsIdentity;
use tempfile::TempDir;

use super::applied_log::{AppliedLog, RecordedStore};
use super::virtual_time::pass;

pub(super) const NODES: u64 = 3;
const PEER_PORT: u16 = 7_001;
const CLIENT_PORT: u16 = 7_002;
/// Small, so that large values make the state machine write table files.
const KV: KvOptions = KvOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 1 << 20 };

/// The certificates of all runs.
pub(super) struct Certificates {
    nodes: Vec<TlsIdentity>,
    pub(super) client: TlsIdentity,
}

impl Certificates {
    pub(super) fn new() -> Self {
        let issuer = Issuer::new();
        Self { nodes: (1..=NODES).map(|node| issuer.node(node)).collect(), client: issuer.client() }
    }
}

/// The nodes of a run.
pub(super) struct Nodes {
    shared: Arc<Shared>,
    network: LossyUdp,
    settings: Settings,
    pub(super) services: ServiceOptions,
    places: BTreeMap<NodeId, Place>,
    pub(super) founders: Vec<NodeId>,
    log: Arc<AppliedLog>,
    /// Of all disks. They have space until the first sample.
    space: Arc<SpaceMonitor>,
}

/// The place of a node, which outlives its processes.
struct Place {
    machine: Arc<Machine>,
    log: MemLogStore,
    snapshots: MemSnapshotStore,
    store: Mutex<PathBuf>,
    tls: TlsIdentity,
    /// Held while a process starts: there is one at a time.
    starting: tokio::sync::Mutex<()>,
    process: Mutex<Option<Process>>,
    crashes: AtomicU64,
}

struct Process {
    reader: KvReader,
    server: Server,
    revision_at_start: Revision,
    /// Closed when the process ends.
    runs: tokio::sync::watch::Sender<()>,
}

pub(super) fn node_ip(node: NodeId) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(node.get()).unwrap()).into()
}

pub(super) fn client_ip(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 1, number).into()
}

/// The address of a node for clients.
pub(super) fn client_address(node: NodeId) -> SocketAddr {
    SocketAddr::new(node_ip(node), CLIENT_PORT)
}

pub(super) fn peer_address(node: NodeId) -> SocketAddr {
    SocketAddr::new(node_ip(node), PEER_PORT)
}

/// The links between a node and its peers, in both directions.
fn links(node: NodeId) -> impl Iterator<Item = (IpAddr, IpAddr)> {
    let peers = (1..=NODES).map(NodeId).filter(move |&peer| peer != node).map(node_ip);
    peers.flat_map(move |peer| [(node_ip(node), peer), (peer, node_ip(node))])
}

const fn identity(node: NodeId) -> Identity {
    Identity { cluster: CLUSTER, group: GroupId(0), node, incarnation: Incarnation(1) }
}

/// The configuration with which the program starts a node.
fn config(node: NodeId, directory: &Path) -> Config {
    let member = |id| Member {
        id,
        peer: peer_address(NodeId(id)).to_string(),
        client: client_address(NodeId(id)).to_string(),
    };
    with_defaults(CLUSTER, node, (1..=NODES).map(member).collect(), directory).unwrap()
}

impl Nodes {
    /// The nodes keep their data in `stores`, which must exist until they have stopped: RocksDB waits a second if its
    /// directory is gone when it closes.
    ///
    /// `forwards` is whether followers serve clients, too, or redirect them to the leader.
    pub(super) fn new(
        shared: &Arc<Shared>,
        network: &LossyUdp,
        certificates: &Certificates,
        stores: &TempDir,
        forwards: bool,
    ) -> Self {
        let place = |(id, tls): (u64, &TlsIdentity)| {
            let place = Place {
                machine: Arc::new(Machine::new(Arc::clone(shared))),
                log: MemLogStore::new(),
                snapshots: MemSnapshotStore::new(),
                store: Mutex::new(stores.path().join(id.to_string())),
                tls: tls.clone(),
                starting: tokio::sync::Mutex::default(),
                process: Mutex::default(),
                crashes: AtomicU64::new(0),
            };
            (NodeId(id), place)
        };
        let Config { raft: mut settings, services, .. } = config(NodeId(1), stores.path());
        if !forwards {
            settings.follower_proposals = Settings::default().follower_proposals;
            settings.follower_reads = Settings::default().follower_reads;
        }
        Self {
            shared: Arc::clone(shared),
            network: network.clone(),
            settings,
            services,
            places: (1..).zip(&certificates.nodes).map(place).collect(),
            founders: (1..=NODES).map(NodeId).collect(),
            log: Arc::default(),
            // The export of a snapshot leaves twice this reserve free on the real disk.
            space: Arc::new(SpaceMonitor::new(64 << 20, || Ok(0))),
        }
    }

    /// What the nodes have applied.
    pub(super) fn log(&self) -> &AppliedLog {
        &self.log
    }

    /// Whether a process of each node runs.
    pub(super) fn all_run(&self) -> bool {
        self.places.values().all(|place| place.process().is_some())
    }

    /// From now on nodes start with logs so small that one that was away for a moment needs a snapshot.
    pub(super) const fn keep_small_logs(&mut self) {
        let compaction = &mut self.settings.compaction;
        compaction.kept_entries_max = 20;
        compaction.kept_bytes_max = 1 << 10;
        compaction.follower_bytes_max = 1 << 10;
    }

    /// The cluster begins without this node. Once it is added, it gets one entry in each round trip.
    pub(super) fn join_slowly(&mut self, node: NodeId) {
        self.founders.retain(|&founder| founder != node);
        self.settings.limits.append_entries_max = 1;
        self.settings.limits.inflight_appends_max = 1;
    }

    /// From now on no disk has free space.
    pub(super) fn fill_disks(&self) {
        self.space.sample().unwrap();
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.places.keys().copied().collect()
    }

    pub(super) fn machine(&self, node: NodeId) -> &Machine {
        &self.places[&node].machine
    }

    /// Starts the process of a node, unless one runs.
    pub(super) async fn start(&self, node: NodeId) {
        let place = &self.places[&node];
        let _starting = place.starting.lock().await;
        if place.process().is_some() {
            return;
        }
        place.machine.start().await;
        match self.start_process(node, place).await {
            Ok(process) => {
                *place.process() = Some(process);
                self.shared.log(format_args!("node {node} starts"));
            }
            Err(error) => {
                self.shared.violate("nodes start again", &format!("node {node} does not: {error}"));
            }
        }
    }

    async fn start_process(&self, node: NodeId, place: &Place) -> Result<Process, BoxError> {
        let (identity, directory) = (identity(node), place.store.lock().unwrap().clone());
        // The requests of an earlier process would hold its database open.
        let store = KvStateMachine::open(&directory, identity, &KV)?;
        let reader = store.reader().simulated();
        let readers = self.ids().into_iter().filter_map(|node| self.reader(node));
        let revision_at_start = readers.map(|it| it.revision()).fold(reader.revision(), Ord::max);
        let (log, shared) = (Arc::clone(&self.log), Arc::clone(&self.shared));
        let store = RecordedStore { store, log, shared };
        let mut builder = Node::builder()
            .simulated(place.machine.host())
            .store(place.log.restarted())
            .snapshots(SnapshotOptions::new(place.snapshots.restarted()))
            .state_machine(store);
        if self.founders.contains(&node) {
            builder = builder.bootstrap(Membership::of_voters(self.founders.iter().copied()));
        }
        let mut environment = Environment::default();
        environment.data = Some(Data { identity, builder, reader: reader.clone() });
        environment.tls = Some(place.tls.clone());
        environment.space = Some(Arc::clone(&self.space));
        environment.network = self.network.at(node_ip(node));
        environment.seed = Some(self.shared.below(u64::MAX));
        let mut config = config(node, &directory);
        (config.raft, config.services) = (self.settings.clone(), self.services.clone());
        // Requests are timed in real time, so that reports of slow ones would make the runs of a seed differ.
        config.requests.slow_time = None;
        let server = Box::pin(start(config, environment)).await?;
        tokio::spawn(watch(Arc::clone(&self.shared), node, server.node.clone()));
        tokio::spawn(count_snapshots(Arc::clone(&self.shared), server.node.events()));
        Ok(Process { reader, server, revision_at_start, runs: tokio::sync::watch::Sender::new(()) })
    }

    /// Kills the process of a node. Returns false if none runs.
    pub(super) fn crash(&self, node: NodeId) -> bool {
        let place = &self.places[&node];
        let Some(process) = place.process().take() else { return false };
        self.network.leave(node_ip(node));
        place.machine.crash();
        place.crashes.fetch_add(1, Ordering::Relaxed);
        drop(process);
        true
    }

    /// Cuts all links between a node and its peers.
    pub(super) fn isolate(&self, node: NodeId) {
        links(node).for_each(|(from, to)| self.network.cut(from, to));
    }

    /// Ends [`Nodes::isolate`].
    pub(super) fn reconnect(&self, node: NodeId) {
        links(node).for_each(|(from, to)| self.network.heal(from, to));
    }

    /// How often the process of a node was killed.
    pub(super) fn crashes(&self, node: NodeId) -> u64 {
        self.places[&node].crashes.load(Ordering::Relaxed)
    }

    /// Kills the process of a node, whose store loses what it had in memory. Its log must not be compacted.
    pub(super) fn fail_power(&self, node: NodeId) {
        let mut store = self.places[&node].store.lock().unwrap();
        let image = PathBuf::from(format!("{}+", store.display()));
        crash_image::take(&store, &image, || {
            KvStateMachine::open(&image, identity(node), &KV).is_ok()
        });
        *store = image;
        assert!(self.crash(node));
    }

    /// The node that leads in the latest term, as far as it knows.
    pub(super) fn leader(&self) -> Option<(Term, NodeId)> {
        let leads = |(id, place): (&NodeId, &Place)| {
            let known = place.process().as_ref()?.server.node.leadership();
            (known.role == RoleKind::Leader).then_some((known.term, *id))
        };
        self.places.iter().filter_map(leads).max()
    }

    /// Gives the threads of a node no processor time for a while. Its ports and services continue.
    pub(super) async fn pause(&self, node: NodeId, time: Duration) {
        self.shared.log(format_args!("node {node} pauses for {time:?}"));
        self.places[&node].machine.pause();
        pass(time).await;
        self.places[&node].machine.resume();
    }

    /// The state machine of a node applies nothing further for a while.
    pub(super) fn slow_down_apply(&self, node: NodeId, time: Duration) {
        self.shared.log(format_args!("node {node} applies nothing for {time:?}"));
        self.places[&node].machine.hang(NodeThread::Apply, time);
    }

    /// The highest revision that any node had when the process of this one started.
    pub(super) fn revision_at_start(&self, node: NodeId) -> Option<Revision> {
        self.places[&node].process().as_ref().map(|process| process.revision_at_start)
    }

    /// Has a leader hand over to another node. Returns whether it has.
    pub(super) async fn transfer(&self, node: NodeId) -> bool {
        self.shared.log(format_args!("node {node} hands over"));
        let handle =
            self.places[&node].process().as_ref().map(|process| process.server.node.clone());
        let Some(handle) = handle else { return false };
        let transfer = async move { handle.transfer_leadership(None).await.is_ok() };
        self.call(node, async move |_| transfer.await).await == Some(true)
    }

    /// The committed voters, as a node whose process runs knows them.
    pub(super) fn voters(&self, node: NodeId) -> std::collections::BTreeSet<NodeId> {
        self.places[&node]
            .process()
            .as_ref()
            .unwrap()
            .server
            .node
            .committed_membership()
            .voters
            .clone()
    }

    /// Compacts the log of a node whose process runs.
    pub(super) async fn compact(&self, node: NodeId) {
        let handle = self.places[&node].process().as_ref().unwrap().server.node.clone();
        handle.compact().await.unwrap();
    }

    /// Calls the services of a node. `None` if its process does not run, or ends meanwhile.
    pub(super) async fn call<T>(
        &self,
        node: NodeId,
        call: impl AsyncFnOnce(Services) -> T,
    ) -> Option<T> {
        let process =
            |process: &Process| (process.server.clients.services(), process.runs.subscribe());
        let (services, mut runs) = self.places[&node].process().as_ref().map(process)?;
        tokio::select! {
            biased;
            _ = runs.changed() => None,
            outcome = call(services) => Some(outcome),
        }
    }

    /// Reads the store of a node whose process runs.
    pub(super) fn reader(&self, node: NodeId) -> Option<KvReader> {
        self.places[&node].process().as_ref().map(|process| process.reader.clone())
    }

    /// Returns once all stores have the same content.
    pub(super) async fn agree(&self) {
        let hash = |node| -> Option<HashResult> {
            let QueryResultBody::Hash(hash) = self.reader(node)?.hash(None).unwrap().body else {
                panic!("the newest state has a hash")
            };
            Some(hash)
        };
        loop {
            let hashes: Vec<_> = self.ids().into_iter().map(hash).collect();
            if hashes.iter().all(|hash| hash.is_some() && *hash == hashes[0]) {
                return;
            }
            pass(Duration::from_millis(50)).await;
        }
    }

    /// The revision of each node.
    pub(super) fn revisions(&self) -> String {
        let revision = |node| self.reader(node).map(|reader| reader.revision());
        format!("{:?}", self.ids().into_iter().map(revision).collect::<Vec<_>>())
    }
}

impl Place {
    fn process(&self) -> MutexGuard<'_, Option<Process>> {
        self.process.lock().unwrap()
    }
}

/// Counts the snapshots that a node receives and installs.
async fn count_snapshots(shared: Arc<Shared>, mut events: EventStream) {
    while let Some(event) = events.next().await {
        if let StreamedEvent::Event(Event::SnapshotInstalled { .. }) = event {
            shared.count(|count| count.snapshots += 1);
        }
    }
}

/// No node stops by itself.
async fn watch(shared: Arc<Shared>, node: NodeId, handle: NodeHandle) {
    let reason = handle.stopped().await;
    if !matches!(reason, StopReason::RuntimeEnded | StopReason::Shutdown) {
        shared.violate("nodes do not stop", &format!("node {node}: {reason:?}"));
    }
}
