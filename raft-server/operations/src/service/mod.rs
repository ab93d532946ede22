//! A typed state machine as a production service.

mod metrics;
mod observed;

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::{BoxFuture, OptionFuture};
use raft_core::ports::{SnapshotReader, SnapshotStore, StateMachine, StorageFailure};
use raft_core::{ClusterId, Identity, LogIndex, Term};
use raft_server_node::hosted::{Directories, Guarded};
use raft_server_node::metrics::Page;
use raft_server_node::typed::{Managed, RequestTypes, TypedHandle, Versioned, encode};
use raft_server_node::{BoxError, HeldDirectory};
use raft_server_port::{Action, Authorize, Port};
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::FileSnapshotStore;
use raft_storage::data_directory::{self, IdentityFile, IdentityRecord, Stage, shown_in};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use self::observed::ObservedService;
use crate::config::{Config, FileError, ProgramKind, ProgramTable, decode_defaults};
use crate::data::permissions;
use crate::http::router;
use crate::process::exit::{Exit, Failure};
use crate::server::restore::{self, Beginning, ClusterIdRule, unusable};
use crate::server::tasks::{Importance, ShutdownSignal};
use crate::server::{
    self, Directory, Running, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, Storage, Surroundings,
    client_api_failure, open_failure,
};
use crate::terminal::progress::ShownSource;

type Handle<M> = TypedHandle<<M as Versioned>::Requests>;
type Open<M> = dyn Fn(&Path) -> Result<M, BoxError> + Send + Sync;
type Adjust<M> = dyn Fn(Handle<M>, &HeldDirectory) -> Handle<M> + Send + Sync;
type Task<R> = dyn Fn(Serving<R>) -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync;
type Configure<M> =
    dyn Fn(Service<M>, Option<&ProgramTable>) -> Result<Service<M>, FileError> + Send + Sync;

/// A state machine with a client port, exactly-once commands, rolling upgrades, probes, metrics and the dashboard.
pub struct Service<M: Versioned> {
    open: Arc<Open<M>>,
    authorize: Authorize<M::Requests>,
    adjust: Arc<Adjust<M>>,
    tasks: Vec<(Importance, Arc<Task<M::Requests>>)>,
    metrics: Vec<metrics::Declared>,
    /// The defaults of its own settings, and what takes their values.
    settings: Option<(&'static str, Arc<Configure<M>>)>,
    version: Option<&'static str>,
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
    /// Tells when the node shuts down. A task that uses it gets time to drain.
    pub shutdown: ShutdownSignal,
}

impl<M: Versioned> Service<M> {
    /// `open` gets the data directory, and returns the state machine. Commands such as `snapshot restore` also call it with
    /// other directories, so a machine keeps all its files there. The names `log`, `snapshots`, `store`, `recordings`,
    /// `restoring`, `self-repair`, `BOOTSTRAP_ONCE`, `IDENTITY` and `LOCK` are taken: give an engine with files of its own choice a subdirectory.
    ///
    /// On Linux the path leads through [an open handle](HeldDirectory) of the directory. It is valid as long as the node runs,
    /// also for child processes. Do not store it, and do not use its parent.
    pub fn new(open: impl Fn(&Path) -> Result<M, BoxError> + Send + Sync + 'static) -> Self {
        Self {
            open: Arc::new(open),
            authorize: Arc::new(|_, _| Ok(())),
            adjust: Arc::new(|handle, _| handle),
            tasks: Vec::new(),
            metrics: Vec::new(),
            settings: None,
            version: None,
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
        let adjust = move |handle: Handle<M>, held: &HeldDirectory| {
            let (answer, held, path) = (answer.clone(), held.clone(), held.path_for_children());
            // The query may open the engine by a path that it resolves, and would then answer from other data.
            handle.queries_beside(threads_max, move |query| {
                held.check_alone()?;
                let answered = answer(&path, query);
                held.check_alone()?;
                answered.map_err(|it| shown_in(&StorageFailure::of(it).reason).into_owned().into())
            })
        };
        Self { adjust: Arc::new(adjust), ..self }
    }

    /// Runs a task beside each node, until the node shuts down. If it fails or panics, the node continues and stays ready,
    /// and has that [problem](raft_server_node::NodeHandle::problems) until its next start.
    #[must_use]
    pub fn task<F>(
        mut self,
        run: impl Fn(Serving<M::Requests>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.tasks.push((Importance::Optional, Arc::new(move |it| Box::pin(run(it)))));
        self
    }

    /// Runs a task without which a node is of no use. If it returns, fails or panics before the shutdown, it is started
    /// again after a pause of 1 to 30 seconds. Until it has then run for 2 seconds, the node is not ready, and leaves the
    /// leadership to [healthier](raft_server_node::Health::Impaired) voters.
    #[must_use]
    pub fn essential_task<F>(
        mut self,
        run: impl Fn(Serving<M::Requests>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.tasks.push((Importance::Essential, Arc::new(move |it| Box::pin(run(it)))));
        self
    }

    /// Declares the version of the program, for `--version`, `status`, `top` and the dashboard:
    /// `env!("CARGO_PKG_VERSION")`. A process has one version.
    #[must_use]
    pub fn version(self, version: &'static str) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Adds metrics to `/metrics`. Each scrape has this node answer `query` from its own state, and `write` gets the answer.
    ///
    /// They are left out, and counted in `raft_program_metrics_missing`, if the query fails or takes a second, or if a name
    /// is invalid, repeated, or begins with `raft_`, `etcd_` or `process_`.
    ///
    /// # Panics
    /// If the query cannot be encoded.
    #[must_use]
    pub fn metrics<Q: serde::Serialize, A>(
        mut self,
        query: &Q,
        write: impl Fn(&mut Page<'_, '_>, A) -> fmt::Result + Send + Sync + 'static,
    ) -> Self
    where
        M::Requests: RequestTypes<Query = Q, Answer = A>,
    {
        let query = encode(query).unwrap_or_else(|error| panic!("{error}"));
        self.metrics.push(metrics::Declared::new::<M::Requests>(query, write));
        self
    }

    /// Declares the table of the configuration file that is named after the program. `check` verifies it.
    ///
    /// `defaults` is its content in TOML, with comments: `init` and `config reference` show that text, and a file overrides
    /// it key by key. When a node starts, `configure` gets the values, and adds tasks, metrics or an `authorize`, which
    /// has to consent beside the service's own. Nodes may have different values, so the state machine must not depend on them.
    ///
    /// # Panics
    /// If `defaults` is no `T`, or if this is called twice.
    #[must_use]
    pub fn settings<T: DeserializeOwned>(
        self,
        defaults: &'static str,
        configure: impl Fn(Self, T) -> Self + Send + Sync + 'static,
    ) -> Self {
        assert!(self.settings.is_none(), "a program has one table: call `settings` once");
        let of_defaults = move || {
            decode_defaults(defaults)
                .unwrap_or_else(|error| panic!("correct the defaults of the settings: {error}"))
        };
        let _: T = of_defaults();
        let configure = move |service, table: Option<&ProgramTable>| {
            let values = table.map(|table| table.decode(defaults)).transpose()?;
            Ok(configure(service, values.unwrap_or_else(of_defaults)))
        };
        Self { settings: Some((defaults, Arc::new(configure))), ..self }
    }

    /// What was passed to [`version`](Self::version).
    #[must_use]
    pub const fn declared_version(&self) -> Option<&'static str> {
        self.version
    }

    /// The defaults that were passed to [`settings`](Self::settings).
    #[must_use]
    pub fn declared_settings(&self) -> Option<&'static str> {
        self.settings.as_ref().map(|(defaults, _)| *defaults)
    }

    /// Checks the values of its [`settings`](Self::settings) in a configuration.
    ///
    /// # Errors
    /// When the table of the program is invalid, or the program declares none.
    pub fn check_settings(&self, config: &Config) -> Result<(), Failure> {
        self.clone().configured(config).map(drop)
    }

    /// Starts a node within your own program; for a whole program, prefer `raft_server::service::run`.
    ///
    /// The configuration comes from [`load_for`](crate::config::load_for). A witness opens no state
    /// machine, and runs no tasks.
    ///
    /// # Errors
    /// When the data, a certificate or a port cannot be used.
    pub async fn start(self, config: Config, around: Surroundings) -> Result<Running, Failure> {
        self.version.into_iter().for_each(|version| PROGRAM.set_version(version));
        let service = self.configured(&config)?;
        if config.is_witness() {
            server::start_witness(config, around).await
        } else {
            service.start_full_member(config, around).await
        }
    }

    async fn start_full_member(
        self,
        config: Config,
        around: Surroundings,
    ) -> Result<Running, Failure> {
        let open = async {
            let (mut node, machine) = Directory::open(&config, self.clone()).await?;
            node.builder = node.builder.managed(machine.cluster(config.cluster));
            let held = node.directory.as_ref().expect("it has opened a directory").held.clone();
            Ok((node, held))
        };
        let json = OptionFuture::from(config.listen_json.map(bind_json)).await.transpose()?;
        let started = server::start(&config, around, open, |port, node, held, _| {
            let machine = (self.adjust)(TypedHandle::new(node.clone()), &held);
            let (roles, authorize) = (config.roles.clone(), self.authorize.clone());
            let opened = Port::typed_with_json(port, machine.clone(), roles, authorize, json);
            let (port, monitor) = opened.map_err(|error| client_api_failure(&error))?;
            let observed = ObservedService {
                node: node.clone(),
                quorum_time_max: 4 * config.raft.election_timeout_min,
                metrics: self.metrics.iter().map(|it| it.clone().at(machine.clone())).collect(),
            };
            let address = port.open_address();
            Ok(((port, machine), address, monitor, Arc::new(observed)))
        });
        let (mut running, (port, machine)) = started.await?;
        for (importance, task) in self.tasks {
            let (machine, routes) = (machine.clone(), router(running.watched.clone()));
            running.program_tasks.spawn(&running.node, importance, move |shutdown| {
                task(Serving { machine: machine.clone(), routes: routes.clone(), shutdown })
            });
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
        check_unused(machine.applied())?;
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
                .and_then(|mut it| check_unused(it.open_managed()))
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

    fn configured(self, config: &Config) -> Result<Self, Failure> {
        let table = config.program_table.as_ref();
        let configured = match self.settings.clone() {
            Some((_, configure)) => {
                // An `authorize` for the settings must not remove a restriction that was declared beside them.
                let outer = Arc::clone(&self.authorize);
                configure(self.authorize(|_, _| Ok(())), table).map(|service| {
                    let inner = Arc::clone(&service.authorize);
                    service.authorize(move |name, action| {
                        outer(name, action).and_then(|()| inner(name, action))
                    })
                })
            }
            None => table.map_or(Ok(self), |table| Err(table.refusal())),
        };
        configured.map_err(|error| Failure::new(Exit::Config, error))
    }

    fn managed(&self, directory: &Path) -> Result<Managed<M>, BoxError> {
        let store = directory.join(STORE_DIRECTORY);
        data_directory::create(&store)?;
        // The engine may start programs.
        let held = HeldDirectory::containing(directory);
        let below = held
            .and_then(|it| Some(it.path_for_children().join(directory.strip_prefix(&it).ok()?)));
        Ok(Managed::new((self.open)(below.as_deref().unwrap_or(directory))?)
            .directory(store)
            .upgrade_on_command(self.upgrades_on_command))
    }
}

impl<M: Versioned> Storage for Service<M> {
    const KIND: ProgramKind = ProgramKind::Typed;
    type Machine = Managed<M>;

    fn open(&self, data_dir: &Path, identity: Identity) -> Result<Managed<M>, Failure> {
        if M::IS_ON_DISK {
            permissions::check_for_engine(data_dir)?;
        }
        let (machine, mark) = (self.managed(data_dir).map_err(failure)?, mark(data_dir));
        let machine = Guarded::new(machine, Directories::containing(data_dir));
        if !mark.path().exists() {
            let facts = PROGRAM.chosen().map(|name| ("program".to_owned(), name.to_owned()));
            let facts = facts.into_iter().collect();
            mark.write_record(&IdentityRecord { identity, stage: Stage::Ready, facts })
                .map_err(failure)?;
        }
        Ok(machine.into_inner())
    }

    fn applied(&self, data_dir: &Path, _: Identity) -> Result<LogIndex, Failure> {
        (self.open)(data_dir).map_err(failure)?.open_managed().map_err(failure)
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

async fn bind_json(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::new(Exit::Port, format!("cannot listen at {address} (listen_json): {error}"))
    })
}

/// With it, programs refuse each other's directories.
fn mark(data_dir: &Path) -> IdentityFile {
    IdentityFile::new(&data_dir.join(STORE_DIRECTORY), server::TYPED_STORE, 1)
}

fn check_unused(applied: Result<LogIndex, StorageFailure>) -> Result<(), BoxError> {
    let text = "the state machine has data: use a new data directory, and keep all its files within the directory that it gets";
    if applied? == LogIndex::ZERO { Ok(()) } else { Err(text.into()) }
}

fn failure(error: impl Into<BoxError>) -> Failure {
    Failure::new(Exit::Storage, StorageFailure::of(error))
}

impl<M: Versioned> Clone for Service<M> {
    fn clone(&self) -> Self {
        Self {
            open: self.open.clone(),
            authorize: self.authorize.clone(),
            adjust: self.adjust.clone(),
            tasks: self.tasks.clone(),
            metrics: self.metrics.clone(),
            settings: self.settings.clone(),
            ..*self
        }
    }
}

impl<M: Versioned> fmt::Debug for Service<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}
