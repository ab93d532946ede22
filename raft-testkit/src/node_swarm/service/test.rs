//! The description of a test, in the user's types.

use std::fmt::{self, Debug};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogId, NodeId, Prng};
use raft_server_node::BoxError;
use raft_server_node::typed::{RequestTypes, TypedHandle, TypedMachine, Versioned};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::causes::NONDETERMINISM;
use super::endpoints::Endpoints;
use super::followers;
use super::generator::{Closure, Generator};
use super::invariants::{self, Answer, Command, Output, Query, State};
use super::plan::Plan;
use super::processes::InProcesses;
use super::release::Open;
use super::report::ServiceFailure;
use super::runner;
use super::standalone::Model;
use super::subject::{Client, Subject, Task};
use super::types::{Request, Testable, Types, decoded, encoded};
use crate::node_swarm::statistics::NodeStatistics;
use crate::node_swarm::world::AddedFaults;
use crate::real_process;

const SEEDS: &str = "RAFT_SERVICE_SEEDS";

/// Random runs of a typed state machine; see the [module](crate::service).
#[must_use = "a test does nothing until `run`"]
pub struct ServiceTest<M> {
    open: Open<M>,
    subject: Subject,
    seeds: Range<u64>,
}

/// What is tested.
impl<M: Versioned<Requests: Testable>> ServiceTest<M> {
    /// `open` is the function that `Service::new` takes: it gets a directory, and returns an `InMemory`, an `OnDisk` or an
    /// `Upgrade`. `generate` makes one request from random numbers. Each run has its own clone of it.
    pub fn new(
        open: impl Fn(&Path) -> Result<M, BoxError> + Send + Sync + 'static,
        generate: impl FnMut(&mut Prng) -> Request<Command<M>, Query<M>> + Clone + Send + Sync + 'static,
    ) -> Self {
        Self::with(Arc::new(open), Arc::new(Closure(generate)))
    }

    /// As [`new`](Self::new), with a function that returns a strategy of proptest. That also shrinks the values in a failure.
    #[cfg(feature = "proptest")]
    pub fn with_strategy<S>(
        open: impl Fn(&Path) -> Result<M, BoxError> + Send + Sync + 'static,
        strategy: impl Fn() -> S + Send + Sync + 'static,
    ) -> Self
    where
        S: proptest::strategy::Strategy<Value = Request<Command<M>, Query<M>>>,
    {
        Self::with(Arc::new(open), Arc::new(super::generator::strategies::MakeStrategy(strategy)))
    }

    fn with(open: Open<M>, generator: Arc<dyn Generator>) -> Self {
        let mut subject =
            Subject::new(Types::of::<M::Requests>(), Arc::new(Arc::clone(&open)), generator);
        subject.follow = M::CONTEXT_SINCE.map(|_| followers::follow::<M::Requests> as _);
        Self { open, subject, seeds: 0..100 }
    }

    /// Executes these commands at the beginning of each run, such as those that create tables.
    pub fn setup(mut self, commands: impl IntoIterator<Item = Command<M>>) -> Self {
        self.subject.setup.extend(commands.into_iter().map(|command| encoded(&command)));
        self
    }

    /// Begins each run with an earlier program. The nodes are upgraded one by one, some are rolled back, and at last the
    /// cluster switches.
    pub fn upgrade_from<Old: Versioned>(
        mut self,
        open: impl Fn(&Path) -> Result<Old, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let open: Open<Old> = Arc::new(move |directory| {
            let mut machine = open(directory)?;
            // An `Upgrade` has switched long ago, and the new program lacks its first version.
            if !Old::IS_ON_DISK && machine.version() < Old::VERSION_MAX {
                machine.upgrade(LogId::ORIGIN)?;
            }
            Ok(machine)
        });
        self.subject.old = Some(Arc::new(open));
        self
    }

    /// Opens the state machine of each node with this function, as a program does whose nodes have settings of their own.
    /// The function of [`new`](Self::new) opens the reference, with which every node must agree.
    pub fn open_on_node(
        mut self,
        open: impl Fn(NodeId, &Path) -> Result<M, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let open = Arc::new(open);
        self.subject.of_node = Some(Arc::new(move |node| {
            let open = Arc::clone(&open);
            Arc::new(Arc::new(move |directory: &Path| open(node, directory)) as Open<M>)
        }));
        self
    }

    /// Permits the migration to change the answer to a query that both versions have.
    pub const fn migration_changes_answers(mut self) -> Self {
        self.subject.migration_keeps_answers = false;
        self
    }

    /// Answers queries as `Service::queries_beside` does.
    pub fn queries_beside(
        mut self,
        answer: impl Fn(&Path, Query<M>) -> Result<Answer<M>, BoxError> + Send + Sync + 'static,
    ) -> Self {
        self.subject.beside = Some(Arc::new(move |directory, query| {
            Ok(encoded(&answer(directory, decoded(query))?))
        }));
        self
    }

    /// Sends each command with a client of your own. An error means that the command takes effect once, or never.
    pub fn propose_with<F>(
        mut self,
        propose: impl Fn(Endpoints<M::Requests>, Command<M>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Output<M>, BoxError>> + Send + 'static,
    {
        self.subject.propose = Some(client(propose));
        self
    }

    /// Sends each query with a client of your own. Its answers must be linearizable.
    pub fn read_with<F>(
        mut self,
        read: impl Fn(Endpoints<M::Requests>, Query<M>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Answer<M>, BoxError>> + Send + 'static,
    {
        self.subject.read = Some(client(read));
        self
    }

    /// Runs a task in each process of each node, as `Service::task` does. Tokio's time is virtual. An error fails the
    /// test unless its node stops: nothing would start the task again.
    pub fn task<F>(
        mut self,
        run: impl Fn(TypedHandle<M::Requests>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.subject.tasks.push(Task {
            start: Arc::new(move |node| Box::pin(run(node.typed()))),
            is_for_leader: false,
            is_essential: false,
        });
        self
    }

    /// As [`task`](Self::task), for one that waits until its node leads. Each of its commands must take effect within the
    /// leadership in which it was proposed, or never.
    pub fn leader_task<F>(
        mut self,
        run: impl Fn(TypedHandle<M::Requests>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.subject.tasks.push(Task {
            start: Arc::new(move |node| Box::pin(run(node.typed()))),
            is_for_leader: true,
            is_essential: false,
        });
        self
    }

    /// Declares the task that was added last essential, as `Service::essential_task` does. The test then also fails if it
    /// returns `Ok` while its node runs.
    ///
    /// # Panics
    /// If no task was added.
    pub fn essential(mut self) -> Self {
        self.subject.tasks.last_mut().expect("call `task` or `leader_task` first").is_essential =
            true;
        self
    }
}

/// What is checked, and how long.
impl<M: Versioned<Requests: Testable>> ServiceTest<M> {
    /// Checks linearizability against a model, in place of the state machine itself. The model needs no serde form.
    pub fn model<S>(mut self, initial: impl Fn() -> S + Send + Sync + 'static) -> Self
    where
        S: TypedMachine<
                Command = Command<M>,
                Output = Output<M>,
                Query = Query<M>,
                Answer = Answer<M>,
            >,
    {
        self.subject.model = Some(Arc::new(move || Box::new(Model(initial(), None))));
        self
    }

    /// Adds a condition that must hold after every command.
    pub fn invariant(
        mut self,
        name: &str,
        holds: impl Fn(&mut State<M>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let (name, open, types) = (name.to_owned(), Arc::clone(&self.open), self.subject.types);
        self.subject
            .invariants
            .push(Arc::new(move |ledger| invariants::check(&name, &holds, &open, types, ledger)));
        self
    }

    /// Adds a condition between any two states. `observe` takes a value from each state. `holds` gets an earlier value, a later
    /// one, and the virtual time between the executions of their entries: a deadline that a command has set may have
    /// begun a little before that.
    pub fn invariant_over_time<T>(
        mut self,
        name: &str,
        observe: impl Fn(&mut State<M>) -> T + Send + Sync + 'static,
        holds: impl Fn(&T, &T, Duration) -> bool + Send + Sync + 'static,
    ) -> Self {
        let (name, open, types) = (name.to_owned(), Arc::clone(&self.open), self.subject.types);
        self.subject.invariants.push(Arc::new(move |ledger| {
            let mut earlier = Vec::<(T, Duration)>::new();
            let holds_for_all = |state: &mut State<M>| {
                let (value, now) = (observe(state), state.now());
                let verdict =
                    earlier.iter().all(|(it, then)| holds(it, &value, now.saturating_sub(*then)));
                earlier.push((value, now));
                verdict
            };
            invariants::check(&name, holds_for_all, &open, types, ledger)
        }));
        self
    }

    /// One run for each of these seeds. The default is `0..100`. A number in the variable `RAFT_SERVICE_SEEDS` overrides it.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// The number of requests in a run. The default is 60.
    pub const fn requests(mut self, count: usize) -> Self {
        self.subject.requests = count;
        self
    }

    /// Adds the faults of machines and links that a [`WorldSwarm`](crate::node_swarm::WorldSwarm) draws from each seed. The
    /// checks stay the same. A report does not list these faults, and [`repeat`](Self::repeat) needs this call too.
    pub fn in_world(mut self) -> Self {
        self.subject.added = AddedFaults::OfSeed;
        self
    }

    /// The real time after which one run counts as hung. Its thread is left behind. The default is two minutes.
    pub const fn run_time_max(mut self, time: Duration) -> Self {
        self.subject.run_time_max = time;
        self
    }

    /// How many commands the check of linearizability may execute again, to try other orders than that of the log. Then it
    /// gives up, and the test fails. The default is 20,000, and 1,000 for a state machine on disk.
    pub const fn search_steps_max(mut self, steps: u64) -> Self {
        self.subject.search_steps_max = steps;
        self
    }
}

/// Running it.
impl<M: Versioned<Requests: Testable>> ServiceTest<M> {
    /// Runs all seeds on all cores, and returns how often each kind of event happened.
    ///
    /// # Panics
    /// With a report, if a check fails.
    #[track_caller]
    pub fn run(&self) -> NodeStatistics {
        passed(self.search())
    }

    /// As [`run`](Self::run), without a panic.
    ///
    /// # Errors
    /// The failure of the lowest seed, shrunk.
    pub fn search(&self) -> Result<NodeStatistics, Box<ServiceFailure>> {
        let seeds = std::env::var(SEEDS).map(|count| {
            0..passed(
                count
                    .trim()
                    .parse()
                    .map_err(|_| format!("{SEEDS} is `{count}`: set it to a number of seeds")),
            )
        });
        runner::search(&self.subject, seeds.as_ref().unwrap_or(&self.seeds))
    }

    /// Runs one seed on its own. Its failure is not shrunk.
    pub(in crate::node_swarm) fn run_one(
        self,
        seed: u64,
        added: AddedFaults,
    ) -> (NodeStatistics, Option<ServiceFailure>) {
        let subject = Subject { added, ..self.subject };
        runner::run_once(&subject, Plan::of_seed(&subject, seed))
    }

    /// Executes generated commands in processes with other clocks and random numbers ([`real_process::check_clock`]). Call it
    /// before [`run`](Self::run): each process runs the test up to this call.
    ///
    /// # Panics
    /// With a report, if their results differ or the check cannot be made.
    #[track_caller]
    pub fn check_clock(&self) -> &Self {
        self.check_in_processes(real_process::check_clock)
    }

    /// Opens a state machine on what a power failure after each of its system calls can leave
    /// ([`real_process::check_syncs`]). Call it before [`run`](Self::run), too.
    ///
    /// # Panics
    /// With a report, if data is lost or the check cannot be made.
    #[track_caller]
    pub fn check_syncs(&self) -> &Self {
        self.check_in_processes(real_process::check_syncs)
    }

    #[track_caller]
    fn check_in_processes<T>(
        &self,
        check: fn(&dyn real_process::Subject) -> Result<T, real_process::Finding>,
    ) -> &Self {
        if let Err(finding) = check(&InProcesses { open: &self.open, subject: &self.subject }) {
            // Many mistakes fail these checks, too. A simulation that repeats one explains it better.
            let simulated = runner::search(&self.subject, &(0..10)).err();
            match simulated
                .filter(|it| it.cause.as_ref().is_some_and(|it| !it.starts_with(NONDETERMINISM)))
            {
                Some(failure) => panic!("{failure}"),
                None => panic!("{finding}"),
            }
        }
        self
    }

    /// Runs the plan that a report has printed, with its seed and 19 others.
    ///
    /// # Panics
    /// If a check fails, or the text is no plan.
    #[track_caller]
    pub fn repeat(&self, plan: &str) -> NodeStatistics {
        let plan = passed(
            Plan::read(&self.subject.types, plan)
                .map_err(|it| format!("cannot read the plan: {it}")),
        );
        passed(runner::repeat(&self.subject, &plan))
    }
}

#[track_caller]
fn passed<T>(verdict: Result<T, impl fmt::Display>) -> T {
    match verdict {
        Ok(value) => value,
        Err(report) => panic!("{report}"),
    }
}

fn client<R, I, O, F>(call: impl Fn(Endpoints<R>, I) -> F + Send + Sync + 'static) -> Client
where
    R: RequestTypes,
    I: DeserializeOwned,
    O: Serialize + DeserializeOwned,
    F: Future<Output = Result<O, BoxError>> + Send + 'static,
{
    Arc::new(move |nodes, request| {
        let result = call(Endpoints::new(nodes), decoded(request));
        Box::pin(async move { Ok(encoded(&result.await?)) })
    })
}

impl<M> Debug for ServiceTest<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceTest").field("seeds", &self.seeds).finish_non_exhaustive()
    }
}
