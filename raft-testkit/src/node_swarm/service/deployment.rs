//! The user's program on the machines of a run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::ports::StorageFailure;
use raft_core::{Config, Identity, NodeId, Settings};
use raft_server_node::{Node, NodeBuilder, NodeHandle};
use tempfile::TempDir;
use tokio::sync::watch;

use super::endpoints::{Beside, Endpoint};
use super::ledger::SharedLedger;
use super::panics::caught;
use super::proposals::Caller;
use super::release::Place;
use super::replica::Replica;
use super::standalone::new_directory;
use super::subject::Subject;
use crate::cluster::bootstrap_membership;
use crate::machine_disks::MachineDisks;
use crate::node_swarm::observer::Observer;
use crate::node_swarm::program::Program;
use crate::node_swarm::shared::Shared;
use crate::simulation::Machine;

pub(super) struct Deployment {
    pub(super) subject: Subject,
    pub(super) ledger: SharedLedger,
    /// Tasks wait for the setup.
    pub(super) is_prepared: watch::Sender<bool>,
    shared: Arc<Shared>,
    /// Gets no steps of the cores: these runs test the user's code.
    observer: Observer,
    installations: Mutex<BTreeMap<NodeId, Installation>>,
    disks: MachineDisks<Identity>,
    directory: TempDir,
}

/// The program on one machine.
#[derive(Default)]
pub(super) struct Installation {
    /// Whether the next process is of the new release.
    pub(super) is_upgraded: bool,
    /// Whether the last one was.
    pub(super) runs_upgraded: bool,
    /// Whether the next process finds only what was synced.
    pub(super) has_lost_power: bool,
    directory: PathBuf,
}

impl Deployment {
    pub(super) fn new(
        subject: &Subject,
        ledger: &SharedLedger,
        shared: &Arc<Shared>,
        nodes: u64,
    ) -> Self {
        let directory = new_directory();
        Self {
            subject: subject.clone(),
            ledger: ledger.clone(),
            is_prepared: watch::Sender::new(false),
            shared: Arc::clone(shared),
            observer: Observer::new(shared, &bootstrap_membership(nodes), 0, false),
            installations: Mutex::default(),
            disks: MachineDisks::within(directory.path()),
            directory,
        }
    }

    pub(super) fn at<T>(&self, node: NodeId, access: impl FnOnce(&mut Installation) -> T) -> T {
        access(self.installations().entry(node).or_default())
    }

    pub(super) fn endpoint(&self, node: NodeHandle) -> Endpoint {
        let beside = self.subject.beside.clone().map(|answer| -> Beside {
            let directory = self.at(node.identity().node, |it| it.directory.clone());
            Arc::new(move |query| answer(&directory, query))
        });
        Endpoint { node, beside }
    }

    fn installations(&self) -> MutexGuard<'_, BTreeMap<NodeId, Installation>> {
        self.installations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Program for Deployment {
    fn builder(
        &self,
        identity: Identity,
        machine: &Arc<Machine>,
    ) -> Result<NodeBuilder, StorageFailure> {
        let Identity { node, incarnation, .. } = identity;
        let mut installations = self.installations();
        let installed = installations.entry(node).or_default();
        if !std::mem::take(&mut installed.has_lost_power) {
            self.disks.keep(&identity);
        }
        let place = Place {
            identity,
            host: machine.with(Replica { node, ledger: self.ledger.clone(), index: 0.into() }),
            disks: &self.disks,
            directory: self.directory.path().join(format!("{node}-{}", incarnation.get())),
            upgrades_on_command: self.subject.old.is_some(),
        };
        std::fs::create_dir_all(&place.directory).map_err(StorageFailure::of)?;
        let old = self.subject.old.as_ref().filter(|_| !installed.is_upgraded);
        let new = self
            .subject
            .of_node
            .as_ref()
            .map_or_else(|| Arc::clone(&self.subject.new), |it| it(node));
        let (builder, directory) = caught(|| old.unwrap_or(&new).node(&place))
            .map_err(|error| StorageFailure::of(format!("node {node}: {error}")))?;
        (installed.directory, installed.runs_upgraded) = (directory, old.is_none());
        let config = Config::new(identity, self.shared.below(u64::MAX), settings());
        Ok(builder.config(config.expect("the settings are valid")).simulated(place.host))
    }

    fn on_started(&self, machine: &Arc<Machine>, handle: &NodeHandle) {
        for task in self.subject.tasks.iter().cloned() {
            let (node, is_for_leader) = (handle.clone(), task.is_for_leader);
            let caller =
                Caller::Task { node: node.clone(), machine: Arc::clone(machine), is_for_leader };
            let (endpoint, ledger) = (self.endpoint(node.clone()), self.ledger.clone());
            let shared = Arc::clone(&self.shared);
            let mut is_prepared = self.is_prepared.subscribe();
            machine.spawn(Box::pin(async move {
                let work = async {
                    drop(is_prepared.wait_for(|it| *it).await);
                    let ended = caller.run(ledger, (task.start)(endpoint)).await;
                    // Requests also fail while the node stops. In short sleeps, so that a pause of the process does not count.
                    for _ in 0..50 {
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                    task.judge(node.identity().node, ended)
                };
                tokio::select! {
                    biased;
                    _ = node.stopped() => {}
                    Err((rule, observed)) = work => shared.violate(rule, &observed),
                }
            }));
        }
    }

    fn observer(&self) -> &Observer {
        &self.observer
    }
}

/// Those of a service. But only a step of the plan compacts a log, and a follower that is behind then needs a snapshot.
fn settings() -> Settings {
    let mut settings = Node::settings();
    settings.election_timeout_min = Duration::from_millis(300);
    settings.heartbeat_interval = Duration::from_millis(100);
    settings.compaction.follower_bytes_max = 1;
    settings
}
