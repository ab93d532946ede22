//! The processes of the nodes, which several faults act upon at the same time.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use bench::machine_faults::MachineFaults;
use bench_kit::{Cluster, Testbed};
use fastrand::Rng;
use raft_core::{Incarnation, NodeId};
use raft_server::kv::client::{Client, Retry};
use raft_server::kv::protocol::{Role, StatusReport};
use raft_storage::{FileLogStore, RocksLogStore};
use rustix::process::Signal;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::recordings::Recordings;

/// How long a node may take to report its status. A stopped process reports none.
const STATUS_TIME_MAX: Duration = Duration::from_millis(300);
/// The exit code of a node whose disk has failed.
const EXIT_STORAGE: i32 = 74;
/// The exit code of a node whose data is another node's, or has an unknown format.
const EXIT_CONFIGURATION: i32 = 78;
/// The place of the witness. It is the first node that is added.
pub(crate) const WITNESS: usize = 3;
/// The place of a full member that begins with the earlier release. Its upgrade or removal ends the rollback.
const LAST_UPGRADED: usize = 0;

/// The nodes of a cluster, by their places from zero.
#[derive(Debug)]
pub(crate) struct Nodes {
    testbed: AsyncMutex<Testbed>,
    programs: Programs,
    client: Client,
    nodes: Vec<NodeAddresses>,
    /// For each node, held by the fault that acts upon its process.
    faults: Vec<Arc<AsyncMutex<()>>>,
    members: Mutex<BTreeSet<usize>>,
    /// The nodes whose disks have failed, so that their processes may end.
    failed_disks: Mutex<BTreeSet<usize>>,
    /// The nodes with a damaged file, which may refuse to run.
    damaged: Mutex<BTreeSet<usize>>,
    recordings: Recordings,
}

/// How each node is started.
#[derive(Debug)]
struct Programs {
    machines: Option<MachineFaults>,
    earlier: Option<PathBuf>,
    /// The nodes that run the earlier release, if there is one.
    not_upgraded: Mutex<BTreeSet<usize>>,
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
    /// Starts the first members of a cluster.
    pub(crate) fn start_members(
        mut cluster: Cluster,
        machines: Option<MachineFaults>,
        earlier: Option<PathBuf>,
        recordings: Recordings,
    ) -> anyhow::Result<Self> {
        let members = 0..usize::try_from(cluster.setup().nodes)?;
        let not_upgraded = Mutex::new((0..cluster.ids().count()).step_by(2).collect());
        let programs = Programs { machines, earlier, not_upgraded };
        for place in members.clone() {
            programs.spawn(&mut cluster, place, &["--bootstrap"]);
        }
        let addresses = |node| NodeAddresses {
            peer: cluster.ports(node).peer.to_string(),
            client: cluster.ports(node).client.to_string(),
            etcd: cluster.ports(node).etcd,
            data_directory: cluster.data_dir(node),
        };
        let client = cluster.client_with(cluster.endpoints(), Retry::WhenSafe, STATUS_TIME_MAX);
        Ok(Self {
            client: client.clone(),
            nodes: cluster.ids().map(addresses).collect(),
            faults: cluster.ids().map(|_| Arc::default()).collect(),
            members: Mutex::new(members.collect()),
            failed_disks: Mutex::default(),
            damaged: Mutex::default(),
            recordings,
            programs,
            testbed: AsyncMutex::new(Testbed { cluster, client }),
        })
    }

    /// The present members, as far as the operators know.
    pub(crate) fn members(&self) -> Vec<usize> {
        lock(&self.members).iter().copied().collect()
    }

    /// The members without the witness.
    pub(crate) fn full_members(&self) -> Vec<usize> {
        self.members().into_iter().filter(|&place| place != WITNESS).collect()
    }

    pub(crate) fn add_member(&self, place: usize) {
        lock(&self.members).insert(place);
    }

    pub(crate) fn remove_member(&self, place: usize) {
        lock(&self.members).remove(&place);
        if place == LAST_UPGRADED {
            self.change_release(place);
        }
    }

    pub(crate) fn addresses(&self, place: usize) -> &NodeAddresses {
        &self.nodes[place]
    }

    pub(crate) fn data_directory(&self, place: usize) -> &Path {
        &self.nodes[place].data_directory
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
        let mut testbed = self.testbed.lock().await;
        if self.is_running(&mut testbed.cluster, place)? {
            testbed.end(id_of(place).get(), Signal::KILL).await?;
        }
        Ok(())
    }

    /// Stops a node in order if it runs.
    pub(crate) async fn shut_down(&self, place: usize) -> anyhow::Result<()> {
        let mut testbed = self.testbed.lock().await;
        if self.is_running(&mut testbed.cluster, place)? {
            testbed.end(id_of(place).get(), Signal::TERM).await?;
        }
        Ok(())
    }

    /// Whether there are two releases.
    pub(crate) const fn has_earlier_release(&self) -> bool {
        self.programs.earlier.is_some()
    }

    /// From its next start on, a node runs the other release. Once the members may agree on what the earlier release
    /// lacks, every start is with the later one.
    pub(crate) fn change_release(&self, place: usize) {
        let mut not_upgraded = lock(&self.programs.not_upgraded);
        if place == LAST_UPGRADED || !not_upgraded.contains(&LAST_UPGRADED) {
            not_upgraded.clear();
        } else if !not_upgraded.remove(&place) {
            not_upgraded.insert(place);
        }
    }

    /// Starts a node unless it runs.
    pub(crate) async fn start(&self, place: usize) -> anyhow::Result<()> {
        let cluster = &mut self.testbed.lock().await.cluster;
        if !self.is_running(cluster, place)? {
            self.programs.spawn(cluster, place, &[]);
        }
        Ok(())
    }

    /// Sends a signal to a node if it runs.
    pub(crate) async fn signal(&self, place: usize, signal: Signal) -> anyhow::Result<()> {
        let cluster = &mut self.testbed.lock().await.cluster;
        if self.is_running(cluster, place)? {
            cluster.signal(id_of(place).get(), signal);
        }
        Ok(())
    }

    /// Stops a node in order. Returns its data directory.
    pub(crate) async fn stop(&self, place: usize) -> anyhow::Result<PathBuf> {
        let mut testbed = self.testbed.lock().await;
        ensure!(self.is_running(&mut testbed.cluster, place)?, "the node does not run");
        testbed.end(id_of(place).get(), Signal::TERM).await?;
        Ok(self.nodes[place].data_directory.clone())
    }

    /// Removes the data of a node that does not run.
    pub(crate) async fn wipe(&self, place: usize) -> anyhow::Result<()> {
        let cluster = &mut self.testbed.lock().await.cluster;
        ensure!(!self.is_running(cluster, place)?, "the node runs");
        lock(&self.damaged).remove(&place);
        Ok(fs::remove_dir_all(&self.nodes[place].data_directory)?)
    }

    /// How often the logs of all nodes contain a text.
    pub(crate) async fn count_in_logs(&self, text: &str) -> usize {
        let cluster = &self.testbed.lock().await.cluster;
        cluster.ids().map(|node| cluster.log(node).matches(text).count()).sum()
    }

    /// The incarnation of a node's data; `None` if there is no data yet.
    pub(crate) fn incarnation(&self, place: usize) -> Option<Incarnation> {
        let log = self.nodes[place].data_directory.join("log");
        let identity = FileLogStore::identity_of(&log).or_else(|_| RocksLogStore::identity_of(log));
        identity.ok().flatten().map(|identity| identity.incarnation)
    }

    /// Notes that the process of a node may end because of its disk, until the next call of
    /// [`Nodes::expect_working_disks`].
    pub(crate) fn expect_failure(&self, place: usize) {
        lock(&self.failed_disks).insert(place);
    }

    /// Notes that a node may refuse its data, until that is removed.
    pub(crate) fn expect_refusal(&self, place: usize) {
        lock(&self.damaged).insert(place);
    }

    pub(crate) fn expect_working_disks(&self) {
        lock(&self.failed_disks).clear();
    }

    /// Fails if the node has ended by itself, unless its disk has failed.
    fn is_running(&self, cluster: &mut Cluster, place: usize) -> anyhow::Result<bool> {
        let node = id_of(place).get();
        if let Some(status) = cluster.wait(node, Duration::ZERO) {
            let is_damaged = lock(&self.damaged).contains(&place);
            let is_expected = match status.code() {
                Some(EXIT_STORAGE) => is_damaged || lock(&self.failed_disks).contains(&place),
                code => is_damaged && code == Some(EXIT_CONFIGURATION),
            };
            ensure!(is_expected, "node {node} has ended by itself: {status}");
        }
        Ok(cluster.running().any(|running| running == node))
    }
}

impl Programs {
    fn spawn(&self, cluster: &mut Cluster, place: usize, flags: &[&str]) {
        let serve = cluster.serve(id_of(place).get());
        let earlier = self.earlier.as_ref().filter(|_| lock(&self.not_upgraded).contains(&place));
        let mut command = Command::new(earlier.unwrap_or_else(|| &cluster.setup().server));
        command.args(serve.get_args()).args(flags).stdin(Stdio::null());
        self.machines.as_ref().inspect(|machines| machines.apply_to(&mut command, place));
        cluster.spawn(id_of(place).get(), &mut command);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
