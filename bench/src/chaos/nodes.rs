//! The processes of the nodes, which several faults act upon at the same time.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use bench::cluster::Cluster;
use fastrand::Rng;
use raft_core::{Incarnation, NodeId};
use raft_server::kv::client::{Client, Retry};
use raft_server::kv::protocol::{Role, StatusReport};
use raft_storage::RocksLogStore;
use rustix::process::Signal;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::recordings::Recordings;

/// How long a node may take to report its status. A stopped process reports none.
const STATUS_TIME_MAX: Duration = Duration::from_millis(300);
/// The exit code of a node whose disk has failed.
const EXIT_STORAGE: i32 = 74;

/// The nodes of a cluster, by their places from zero.
#[derive(Debug)]
pub(crate) struct Nodes {
    cluster: AsyncMutex<Cluster>,
    client: Client,
    nodes: Vec<NodeAddresses>,
    /// For each node, held by the fault that acts upon its process.
    faults: Vec<Arc<AsyncMutex<()>>>,
    members: Mutex<BTreeSet<usize>>,
    /// The nodes whose disks have failed, so that their processes may end.
    failed_disks: Mutex<BTreeSet<usize>>,
    recordings: Recordings,
}

/// Where a node is reached.
#[derive(Clone, Debug)]
pub(crate) struct NodeAddresses {
    pub(crate) peer: String,
    pub(crate) client: String,
    pub(crate) etcd: SocketAddr,
    data_directory: PathBuf,
}

/// A node that no other fault acts upon until this is dropped.
#[derive(Debug)]
pub(crate) struct ReservedNode {
    pub(crate) place: usize,
    _fault: OwnedMutexGuard<()>,
}

/// The id of the node at a place.
pub(crate) fn id_of(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

impl Nodes {
    /// Of a running cluster with so many members and nodes.
    pub(crate) fn new(
        cluster: Cluster,
        members: usize,
        nodes: usize,
        recordings: Recordings,
    ) -> anyhow::Result<Self> {
        let addresses = |place| {
            Ok(NodeAddresses {
                peer: cluster.peer_address(place).to_owned(),
                client: cluster.client_address(place)?.to_string(),
                etcd: cluster.etcd_address(place).context("the nodes have no etcd port")?,
                data_directory: cluster.data_directory(place).to_owned(),
            })
        };
        Ok(Self {
            client: cluster.client_with_timeout(Retry::WhenSafe, STATUS_TIME_MAX)?,
            nodes: (0..nodes).map(addresses).collect::<anyhow::Result<_>>()?,
            faults: (0..nodes).map(|_| Arc::default()).collect(),
            members: Mutex::new((0..members).collect()),
            failed_disks: Mutex::default(),
            recordings,
            cluster: AsyncMutex::new(cluster),
        })
    }

    /// The present members, as far as the operators know.
    pub(crate) fn members(&self) -> Vec<usize> {
        lock(&self.members).iter().copied().collect()
    }

    pub(crate) fn add_member(&self, place: usize) {
        lock(&self.members).insert(place);
    }

    pub(crate) fn remove_member(&self, place: usize) {
        lock(&self.members).remove(&place);
    }

    pub(crate) fn addresses(&self, place: usize) -> &NodeAddresses {
        &self.nodes[place]
    }

    /// Reserves a member for a fault, half of the time the leader. `None` while other faults act upon all of
    /// them.
    pub(crate) async fn reserve_member(&self, rng: &mut Rng) -> Option<ReservedNode> {
        let mut members = self.members();
        rng.shuffle(&mut members);
        if rng.bool()
            && let Some((leader, _)) = self.leader().await
        {
            members.insert(0, leader);
        }
        members.into_iter().find_map(|place| self.reserve(place))
    }

    /// Reserves a node that is not a member.
    pub(crate) fn reserve_spare(&self) -> Option<ReservedNode> {
        let members = self.members();
        let mut spares = (0..self.nodes.len()).filter(|place| !members.contains(place));
        spares.find_map(|place| self.reserve(place))
    }

    /// Reserves a node; `None` while a fault acts upon it.
    pub(crate) fn reserve(&self, place: usize) -> Option<ReservedNode> {
        let fault = Arc::clone(&self.faults[place]).try_lock_owned().ok()?;
        Some(ReservedNode { place, _fault: fault })
    }

    pub(crate) async fn status(&self, place: usize) -> Option<StatusReport> {
        self.client.status_of(&self.nodes[place].client).await.ok()
    }

    /// The member that leads in the latest term, and its status.
    pub(crate) async fn leader(&self) -> Option<(usize, StatusReport)> {
        let mut latest: Option<(usize, StatusReport)> = None;
        for place in self.members() {
            let Some(status) = self.status(place).await else { continue };
            let is_later = latest.as_ref().is_none_or(|(_, other)| status.term > other.term);
            if status.role == Role::Leader && is_later {
                latest = Some((place, status));
            }
        }
        latest
    }

    /// The directories with recordings.
    pub(crate) fn recordings(&self) -> Vec<PathBuf> {
        self.recordings.places(self.nodes.iter().map(|node| node.data_directory.as_path()))
    }

    /// Kills a node if it runs.
    pub(crate) async fn kill(&self, place: usize) -> anyhow::Result<()> {
        self.recordings.fetch(&self.client, &self.nodes[place].client).await?;
        let mut cluster = self.cluster.lock().await;
        self.check_end(place, cluster.ended(place)?)?;
        if cluster.is_running(place) { cluster.kill(place).await } else { Ok(()) }
    }

    /// Starts a node unless it runs.
    pub(crate) async fn start(&self, place: usize) -> anyhow::Result<()> {
        let mut cluster = self.cluster.lock().await;
        self.check_end(place, cluster.ended(place)?)?;
        if cluster.is_running(place) { Ok(()) } else { cluster.start_again(place) }
    }

    /// Sends a signal to a node if it runs.
    pub(crate) async fn signal(&self, place: usize, signal: Signal) -> anyhow::Result<()> {
        let mut cluster = self.cluster.lock().await;
        self.check_end(place, cluster.ended(place)?)?;
        if cluster.is_running(place) { cluster.signal(place, signal) } else { Ok(()) }
    }

    /// Stops a node in order. Returns its data directory.
    pub(crate) async fn stop(&self, place: usize) -> anyhow::Result<PathBuf> {
        self.cluster.lock().await.stop(place).await?;
        Ok(self.nodes[place].data_directory.clone())
    }

    /// Removes the data of a node that does not run.
    pub(crate) async fn wipe(&self, place: usize) -> anyhow::Result<()> {
        let cluster = self.cluster.lock().await;
        ensure!(!cluster.is_running(place), "the node runs");
        Ok(fs::remove_dir_all(cluster.data_directory(place))?)
    }

    /// The incarnation of a node's data; `None` if there is no data yet.
    pub(crate) fn incarnation(&self, place: usize) -> Option<Incarnation> {
        let log = self.nodes[place].data_directory.join("log");
        RocksLogStore::identity_of(log).ok().flatten().map(|identity| identity.incarnation)
    }

    /// Notes that the process of a node may end because of its disk, until the next call of
    /// [`Nodes::expect_working_disks`].
    pub(crate) fn expect_failure(&self, place: usize) {
        lock(&self.failed_disks).insert(place);
    }

    pub(crate) fn expect_working_disks(&self) {
        lock(&self.failed_disks).clear();
    }

    /// A node ends by itself only if its disk has failed.
    fn check_end(&self, place: usize, status: Option<ExitStatus>) -> anyhow::Result<()> {
        let Some(status) = status else { return Ok(()) };
        let is_expected =
            status.code() == Some(EXIT_STORAGE) && lock(&self.failed_disks).contains(&place);
        ensure!(is_expected, "node {} has ended by itself: {status}", id_of(place));
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
