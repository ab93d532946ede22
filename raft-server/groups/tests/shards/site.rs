//! Hosts with shards of words, in virtual time. A test stops them, and replaces their disks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, PeerAddress};
use raft_core::{GroupId, Identity, Incarnation, Message, NodeId};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardError, Shards, Upgrades};
use raft_server_groups::{GroupHost, GroupHostBuilder};
use raft_server_node::typed::{CommandId, Upgrade, encode};
use raft_server_node::{Consistency, NodeHandle, NodeTask, NodeThread, SimulatedHost};
use raft_storage::{MemLogStore, MemSnapshotStores};
use raft_transport_mem::Hub;
use tokio::time::{Instant, sleep};

use super::world::{Filter, Filtered, LEFT, LaterWords, RIGHT, Words};
use crate::cluster::{CLUSTER, PATIENCE, until, voters};

/// Many election timeouts.
pub(super) const LONG: Duration = Duration::from_secs(20);
/// The incarnations of two disks are so far apart.
const DISK_DISTANCE: u64 = 1 << 32;

pub(crate) struct Site {
    pub(crate) hub: Hub,
    pub(super) disks: BTreeMap<u64, Disk>,
    hosts: BTreeMap<u64, GroupHost>,
    inboxes: Arc<Mutex<BTreeMap<NodeId, Arc<dyn Inbox>>>>,
    filter: Filter,
    starts: u64,
    /// What the next start of a host runs.
    pub(super) program: Program,
    /// What it changes in the builder of its host.
    pub(super) adjust: fn(GroupHostBuilder) -> GroupHostBuilder,
    /// Larger host messages are lost.
    pub(super) note_bytes_max: Arc<AtomicUsize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Program {
    Plain,
    Managed,
    /// Managed, with the first version and the next one.
    Both(Upgrades),
}

pub(super) struct Disk {
    incarnation: Incarnation,
    log: MemLogStore,
    pub(super) snapshots: MemSnapshotStores,
}

/// The clock of a machine when its disk is set up.
#[derive(Clone, Copy, Debug)]
pub(super) enum Clock {
    Early,
    Right,
}

/// A machine whose clock is that of the runtime, from this moment on.
pub(crate) struct Virtual(pub(crate) Instant);

impl Site {
    pub(crate) async fn new(count: u64) -> Self {
        Self::running(Program::Plain, count).await
    }

    pub(super) async fn running(program: Program, count: u64) -> Self {
        let disk = |node| (node, Disk::empty(Incarnation(100 * DISK_DISTANCE + node)));
        let disks = (1..=count).map(disk).collect();
        let filter: Filter = Arc::new(Mutex::new(Box::new(|_| false)));
        let (hosts, inboxes) = Default::default();
        let (hub, note_bytes_max) = (Hub::new(), Arc::new(AtomicUsize::new(usize::MAX)));
        let mut site = Self {
            hub,
            disks,
            hosts,
            inboxes,
            filter,
            starts: 0,
            program,
            adjust: |it| it,
            note_bytes_max,
        };
        for node in 1..=count {
            site.start(&[node]).await;
        }
        site
    }

    pub(super) async fn start(&mut self, nodes: &[u64]) {
        for &node in nodes {
            self.try_start(node).await.unwrap();
        }
    }

    pub(super) async fn try_start(&mut self, node: u64) -> Result<(), ShardError> {
        self.starts += 1;
        let (Disk { incarnation, log, snapshots }, hub) = (&self.disks[&node], self.hub.clone());
        let (incarnation, began, filter) = (*incarnation, Instant::now(), Arc::clone(&self.filter));
        let identity =
            Identity { cluster: CLUSTER, group: GroupId(0), node: NodeId(node), incarnation };
        let (inboxes, bytes_max) = (Arc::clone(&self.inboxes), Arc::clone(&self.note_bytes_max));
        let is_lost = Box::new(move |note: &Bytes| note.len() > bytes_max.load(Ordering::Relaxed));
        let builder = GroupHost::builder(identity)
            .simulated(self.starts, move |_| Virtual(began))
            .spread_leaders(false)
            .peers(self.disks.keys().map(|&peer| PeerAddress::new(NodeId(peer), "")).collect())
            .store(log.restarted())
            .snapshots(snapshots.restarted())
            .connect(move |inbox| {
                inboxes.lock().unwrap().insert(NodeId(node), Arc::clone(&inbox));
                Ok(hub.join(NodeId(node), Arc::new(Filtered(inbox, filter, is_lost))))
            });
        let host = (self.adjust)(builder).start().await.unwrap();
        let words = MemoryEngine::<Words>::new(&host);
        let shards = match self.program {
            Program::Plain => Shards::open(&host, words).await?,
            Program::Managed => Shards::open_managed(&host, words, Upgrades::Automatic).await?,
            Program::Both(upgrades) => {
                let both = MemoryEngine::<Upgrade<Words, LaterWords>>::new(&host);
                Shards::open_managed(&host, both, upgrades).await?
            }
        };
        self.hosts.insert(node, host);
        shards.recover().await.failed.pop().map_or(Ok(()), |(_, error)| Err(error.into()))
    }

    pub(super) async fn stop(&mut self, nodes: &[u64]) {
        for node in nodes {
            self.inboxes.lock().unwrap().remove(&NodeId(*node));
            self.hosts.remove(node).unwrap().shutdown().await;
        }
    }

    /// Restarts these hosts one by one.
    pub(super) async fn restart(&mut self, nodes: &[u64]) {
        for &node in nodes {
            self.stop(&[node]).await;
            self.start(&[node]).await;
            Self::let_time_pass().await;
        }
    }

    /// Gives a host that is stopped an empty disk, and returns its former disk.
    pub(super) fn replace_disk(&mut self, node: u64, clock: Clock) -> Disk {
        let former = self.disks[&node].incarnation.get();
        let incarnation = match clock {
            Clock::Early => former - DISK_DISTANCE,
            Clock::Right => former + DISK_DISTANCE,
        };
        self.disks.insert(node, Disk::empty(Incarnation(incarnation))).unwrap()
    }

    /// Stops these hosts, and starts them with empty disks.
    pub(super) async fn wipe(&mut self, nodes: &[u64], clock: Clock) {
        self.stop(nodes).await;
        for &node in nodes {
            self.replace_disk(node, clock);
        }
        self.start(nodes).await;
    }

    /// Lets many election timeouts pass.
    pub(super) async fn let_time_pass() {
        sleep(LONG).await;
    }

    pub(crate) fn drop_messages(&self, is_dropped: impl FnMut(&Message) -> bool + Send + 'static) {
        *self.filter.lock().unwrap() = Box::new(is_dropped);
    }

    pub(super) fn deliver(&self, message: Message) {
        let inbox = Arc::clone(&self.inboxes.lock().unwrap()[&message.to]);
        inbox.deliver(message);
    }

    pub(super) fn host(&self, node: u64) -> &GroupHost {
        &self.hosts[&node]
    }

    pub(super) fn at(&self, node: u64) -> Shards {
        Shards::of(self.host(node)).unwrap()
    }

    pub(crate) async fn member(&self, node: u64, group: GroupId) -> NodeHandle {
        until("the member runs", || self.host(node).group(group).is_some()).await;
        self.host(node).group(group).unwrap()
    }

    /// Creates a shard, and waits until each founder has its first key as a word.
    pub(crate) async fn found(&self, group: GroupId, keys: KeyRange, nodes: &[u64]) {
        for &node in nodes {
            let founders = voters(nodes.iter().copied());
            self.at(node).create(group, keys.clone(), founders).await.unwrap();
        }
        for &node in nodes {
            self.put(node, &keys.start).await;
        }
        sleep(LONG).await;
    }

    /// Three hosts, of so many, have the shards `LEFT` before "m" and `RIGHT` after it, with the words "a", "m" and "z".
    pub(super) async fn with_two_shards(program: Program, count: u64) -> Self {
        let site = Self::running(program, count).await;
        site.found(LEFT, KeyRange::default(), &[1, 2, 3]).await;
        site.put(1, b"a").await;
        site.put(1, b"z").await;
        site.split(1, LEFT, b"m", RIGHT).await;
        site
    }

    /// Makes one attempt of a command in a session. Returns whether the word was new.
    pub(super) async fn execute(
        &self,
        node: u64,
        group: GroupId,
        id: CommandId<'_>,
        word: &[u8],
    ) -> Result<bool, ShardError> {
        let (keys, command) = (KeyRange::single(word), encode(&word).unwrap());
        self.member(node, group).await;
        Ok(self.at(node).execute(group, keys, id, &command, LONG).await? == encode(&true).unwrap())
    }

    /// The id of the first command in a new session.
    pub(super) async fn session(&self, node: u64, group: GroupId) -> CommandId<'static> {
        let keys = self.at(node).describe(group, LONG).await.unwrap().keys;
        let session = self.at(node).open_session(group, keys, "web", LONG).await.unwrap();
        CommandId { owner: "web", session, serial: 1 }
    }

    pub(super) async fn split(&self, node: u64, group: GroupId, at: &[u8], child: GroupId) {
        self.at(node).split(group, at, Some(child), PATIENCE).await.unwrap();
        self.put(node, at).await;
    }

    pub(super) async fn shift(&self, node: u64, group: GroupId, from: u64, to: u64) {
        self.member(node, group).await;
        self.at(node).move_member(group, NodeId(from), NodeId(to), PATIENCE).await.unwrap();
        sleep(LONG).await;
    }

    pub(super) async fn put(&self, node: u64, word: &[u8]) {
        let (shards, command) = (self.at(node), encode(&word).unwrap());
        let put = async |group| shards.propose(group, KeyRange::single(word), &command, LONG).await;
        self.retry(node, word, put).await.unwrap();
    }

    /// Whether a linearizable read finds the word; `None` if none succeeds for a long time.
    pub(super) async fn has(&self, node: u64, word: &[u8]) -> Option<bool> {
        let (shards, query) = (self.at(node), encode(&word).unwrap());
        let read = async |group| {
            let keys = KeyRange::single(word);
            shards.read(group, keys, &query, Consistency::Linearizable, LONG).await
        };
        Some(self.retry(node, word, read).await? == encode(&true).unwrap())
    }

    async fn retry<T>(
        &self,
        node: u64,
        key: &[u8],
        request: impl AsyncFn(GroupId) -> Result<T, ShardError>,
    ) -> Option<T> {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            if let Some(shard) = self.at(node).find(key)
                && let Ok(output) = request(shard.group).await
            {
                return Some(output);
            }
            sleep(Duration::from_millis(50)).await;
        }
        None
    }
}

impl Disk {
    fn empty(incarnation: Incarnation) -> Self {
        Self { incarnation, log: MemLogStore::new(), snapshots: MemSnapshotStores::new() }
    }
}

impl SimulatedHost for Virtual {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }

    fn time_until(&self, reading: Duration) -> Duration {
        reading.saturating_sub(self.now())
    }

    fn work_time(&self, _: NodeThread) -> Duration {
        Duration::from_millis(1)
    }

    fn spawn(&self, task: NodeTask) {
        tokio::spawn(task);
    }
}
