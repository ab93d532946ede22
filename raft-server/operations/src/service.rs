//! A typed state machine as a production service.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::ports::{SnapshotReader, SnapshotStore, StateMachine, StorageFailure};
use raft_core::{ClusterId, Identity, LogIndex, Participation, ReadConsistency, Term};
use raft_server_node::typed::{Managed, RequestTypes, TypedHandle, Versioned};
use raft_server_node::{BoxError, NodeHandle};
use raft_server_port::probes::Check;
use raft_server_port::{Action, Authorize, ClientApiMonitor, Port};
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::FileSnapshotStore;
use raft_storage::data_directory::{self, IdentityFile, IdentityRecord, Stage};

use crate::config::{Config, ProgramKind};
use crate::http::router;
use crate::overview::{MachineFigures, Observed, WriteMetrics};
use crate::process::exit::{Exit, Failure};
use crate::server::restore::{self, Beginning, ClusterIdRule, unusable};
use crate::server::{
    self, Directory, Running, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, Storage, Surroundings,
    client_api_failure, open_failure,
};
use crate::tasks;
use crate::terminal::progress::ShownSource;

type Handle<M> = TypedHandle<<M as Versioned>::Requests>;
type Open<M> = dyn Fn(&Path) -> Result<M, BoxError> + Send + Sync;
type Adjust<M> = dyn Fn(Handle<M>, &Path) -> Handle<M> + Send + Sync;
type Task<R> = dyn Fn(Serving<R>) -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync;

/// A state machine with a client port, exactly-once commands, rolling upgrades, probes, metrics and the dashboard.
pub struct Service<M: Versioned> {
    open: Arc<Open<M>>,
    authorize: Authorize<M::Requests>,
    adjust: Arc<Adjust<M>>,
    tasks: Vec<Arc<Task<M::Requests>>>,
    upgrades_on_command: bool,
}

/// What a [task](Service::task) gets of its node.
#[derive(Debug)]
#[non_exhaustive]
pub struct Serving<R> {
    /// Makes requests within the process. No roles apply.
    pub machine: TypedHandle<R>,
    /// The probes, the metrics and the dashboard, to nest in a server of your own. They authenticate nobody.
    pub routes: axum::Router,
}

impl<M: Versioned> Service<M> {
    /// `open` gets the data directory, and returns the state machine. Commands such as `snapshot restore` also call it with
    /// other directories, so a machine keeps all its files there. The names `log`, `snapshots`, `store`, `recordings`,
    /// `restoring`, `IDENTITY` and `LOCK` are taken: give an engine with files of its own choice a subdirectory.
    pub fn new(open: impl Fn(&Path) -> Result<M, BoxError> + Send + Sync + 'static) -> Self {
        Self {
            open: Arc::new(open),
            authorize: Arc::new(|_, _| Ok(())),
            adjust: Arc::new(|handle, _| handle),
            tasks: Vec::new(),
            upgrades_on_command: false,
        }
    }

    /// Decides on each request that the roles permit, by the name in the client's certificate. It must not block.
    #[must_use]
    pub fn authorize(
        self,
        decide: impl Fn(&str, Action<'_, M::Requests>) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> Self {
        Self { authorize: Arc::new(decide), ..self }
    }

    /// Keeps the earlier version of the state machine, and the possibility of a rollback, until the command `upgrade`.
    #[must_use]
    pub fn upgrade_on_command(self) -> Self {
        Self { upgrades_on_command: true, ..self }
    }

    /// As [`TypedHandle::queries_beside`]. `answer` also gets the data directory.
    #[must_use]
    pub fn queries_beside<Q, A>(
        self,
        threads_max: u16,
        answer: impl Fn(&Path, Q) -> Result<A, BoxError> + Clone + Send + Sync + 'static,
    ) -> Self
    where
        M::Requests: RequestTypes<Query = Q, Answer = A>,
    {
        let adjust = move |handle: Handle<M>, directory: &Path| {
            let (answer, directory) = (answer.clone(), directory.to_owned());
            handle.queries_beside(threads_max, move |query| answer(&directory, query))
        };
        Self { adjust: Arc::new(adjust), ..self }
    }

    /// Runs a task beside each node, until the node shuts down. If it fails or panics, the node continues and stays ready,
    /// and has that [problem](NodeHandle::problems) until its next start.
    #[must_use]
    pub fn task<F>(
        mut self,
        run: impl Fn(Serving<M::Requests>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.tasks.push(Arc::new(move |serving| Box::pin(run(serving))));
        self
    }

    /// Starts a node, with a configuration from [`load_for`](crate::config::load_for). A witness opens no state
    /// machine, and runs no tasks.
    ///
    /// # Errors
    /// When the data, a certificate or a port cannot be used.
    pub async fn start(self, config: Config, around: Surroundings) -> Result<Running, Failure> {
        if config.is_witness() {
            return server::start_witness(config, around).await;
        }
        let open = async {
            let (mut node, machine) = Directory::open(&config, self.clone()).await?;
            node.builder = node.builder.managed(machine.cluster(config.cluster));
            Ok((node, ()))
        };
        let started = server::start(&config, around, open, |port, node, (), _| {
            let machine = (self.adjust)(TypedHandle::new(node.clone()), &config.data_dir);
            let opened =
                Port::typed(port, machine.clone(), config.roles.clone(), self.authorize.clone());
            let (port, monitor) = opened.map_err(|error| client_api_failure(&error))?;
            let observed =
                ObservedNode(node.clone(), 4 * config.raft.election_timeout_min, monitor.clone());
            let address = port.open_address();
            Ok(((port, machine), address, monitor, Arc::new(observed)))
        });
        let (mut running, (port, machine)) = started.await?;
        for (number, task) in (1..).zip(self.tasks) {
            let serving =
                Serving { machine: machine.clone(), routes: router(running.watched.clone()) };
            running
                .tasks
                .spawn(tasks::watched(&running.node, number, async move { task(serving).await }));
        }
        Ok(running.closing_with(async move { port.shutdown(config.shutdown_grace / 2).await }))
    }

    /// Restores a backup into a state machine in `scratch`. Returns its version, and the cluster that has saved it.
    ///
    /// # Errors
    /// When this program cannot read it.
    pub fn verify(
        &self,
        backup: &mut dyn SnapshotReader,
        scratch: &Path,
    ) -> Result<(u32, Option<ClusterId>), BoxError> {
        let (mut machine, last) = (self.managed(scratch)?, backup.metadata().last);
        let size_bytes = backup.metadata().size_bytes;
        check_unused(&mut machine)?;
        machine
            .restore(last, &mut ShownSource::new("verifying", backup, size_bytes))
            .map_err(|error| format!("{error}; or it is the backup of another program"))?;
        Ok((machine.machine().version(), machine.restored_from()))
    }

    /// Makes the data directory of a member of a new cluster out of a backup.
    ///
    /// # Errors
    /// When the directory has data, or this program cannot read the backup.
    pub fn restore(
        &self,
        config: &Config,
        file: &Path,
        rule: ClusterIdRule,
        term_floor: Option<Term>,
    ) -> Result<Beginning, Failure> {
        let mut backup = restore::open_saved(file)?;
        let beginning = Beginning::of(config, backup.metadata(), 0, term_floor);
        restore::check_space(config, beginning.size_bytes)?;
        restore::create(&config.data_dir, |draft| {
            (self.open)(&config.data_dir)
                .and_then(|mut it| check_unused(&mut it))
                .map_err(failure)?;
            let verified = self.verify(&mut *backup, draft).map_err(|error| unusable(file, &error));
            std::fs::remove_dir_all(draft).map_err(failure)?;
            restore::check_cluster(config, verified?.1, rule)?;
            // The first start restores the state machine from the snapshot.
            restore::write(draft, config, &beginning, None, |identity, founders| {
                data_directory::create(&draft.join(STORE_DIRECTORY)).map_err(failure)?;
                let store = FileSnapshotStore::open(draft.join(SNAPSHOT_DIRECTORY), identity);
                let (store, last) = (store.map_err(failure)?, beginning.last);
                let mut copy =
                    store.create(last, (last.index, founders.clone())).map_err(failure)?;
                let mut buffer = vec![0; 1 << 20];
                backup.seek(0).map_err(failure)?;
                while let length @ 1.. = backup.read(&mut buffer).map_err(failure)? {
                    copy.write(&buffer[..length]).map_err(failure)?;
                }
                copy.finish().map(|_| last).map_err(failure)
            })
        })?;
        Ok(beginning)
    }

    fn managed(&self, directory: &Path) -> Result<Managed<M>, BoxError> {
        let store = directory.join(STORE_DIRECTORY);
        data_directory::create(&store)?;
        Ok(Managed::new((self.open)(directory)?)
            .directory(store)
            .upgrade_on_command(self.upgrades_on_command))
    }
}

impl<M: Versioned> Storage for Service<M> {
    const KIND: ProgramKind = ProgramKind::Typed;
    type Machine = Managed<M>;

    fn open(&self, data_dir: &Path, identity: Identity) -> Result<Managed<M>, Failure> {
        let (machine, mark) = (self.managed(data_dir).map_err(failure)?, mark(data_dir));
        if !mark.path().exists() {
            let facts = PROGRAM.chosen().map(|name| ("program".to_owned(), name.to_owned()));
            let facts = facts.into_iter().collect();
            mark.write_record(&IdentityRecord { identity, stage: Stage::Ready, facts })
                .map_err(failure)?;
        }
        Ok(machine)
    }

    fn applied(&self, data_dir: &Path, _: Identity) -> Result<LogIndex, Failure> {
        (self.open)(data_dir).map_err(failure)?.applied().map_err(failure)
    }

    fn check(&self, data_dir: &Path, _: &Identity) -> Result<(), Failure> {
        let record = mark(data_dir).read_record().map_err(|error| open_failure(&error.into()))?;
        let names = record.as_ref().and_then(|it| it.fact("program")).zip(PROGRAM.chosen());
        let Some((other, _)) = names.filter(|(found, own)| found != own) else { return Ok(()) };
        let remedy = "correct data_dir, or delete that file if the program has only a new name";
        let text = format!("{} belongs to `{other}`: {remedy}", mark(data_dir).path().display());
        Err(Failure::new(Exit::Config, text))
    }
}

/// With it, programs refuse each other's directories.
fn mark(data_dir: &Path) -> IdentityFile {
    IdentityFile::new(&data_dir.join(STORE_DIRECTORY), server::TYPED_STORE, 1)
}

fn check_unused(machine: &mut impl StateMachine) -> Result<(), BoxError> {
    let text = "the state machine has data: use a new data directory, and keep all its files within the directory that it gets";
    if machine.applied()? == LogIndex::ZERO { Ok(()) } else { Err(text.into()) }
}

fn failure(error: impl Into<BoxError>) -> Failure {
    Failure::new(Exit::Storage, StorageFailure::of(error))
}

/// A node, how long a probe waits for its quorum, and its client port.
#[derive(Debug)]
struct ObservedNode(NodeHandle, Duration, ClientApiMonitor);

impl Observed for ObservedNode {
    fn check(&self, check: Check) -> BoxFuture<'_, Result<(), String>> {
        let is_learner = self.0.membership().borrow().participation == Participation::Learner;
        Box::pin(async move {
            if let Check::LinearizableRead | Check::Health { is_serializable: false, .. } = check {
                let read = tokio::time::timeout(
                    self.1,
                    self.0.read_barrier(ReadConsistency::Linearizable),
                );
                read.await
                    .map_err(|_| "no quorum confirms a read")?
                    .map_err(|it| it.to_string())?;
            }
            if check == Check::NonLearner && is_learner {
                Err("this member is a learner".into())
            } else {
                Ok(())
            }
        })
    }

    fn metrics(&self) -> WriteMetrics {
        let differs = !self.0.divergences().borrow().is_empty();
        let (version, latest) = self.0.machine_versions().unwrap_or_default();
        Box::new(move |page| {
            page.gauge("raft_state_differs", "1 if a peer has another state", differs.into())?;
            page.gauge(
                "raft_machine_version",
                "Version of the state machine that runs",
                version.into(),
            )?;
            page.gauge("raft_machine_version_max", "Latest version in this program", latest.into())
        })
    }

    fn figures(&self) -> MachineFigures {
        MachineFigures { reads: Some(self.2.queries()), ..MachineFigures::default() }
    }
}

impl<M: Versioned> Clone for Service<M> {
    fn clone(&self) -> Self {
        let (open, authorize) = (self.open.clone(), self.authorize.clone());
        Self { open, authorize, adjust: self.adjust.clone(), tasks: self.tasks.clone(), ..*self }
    }
}

impl<M: Versioned> fmt::Debug for Service<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}
