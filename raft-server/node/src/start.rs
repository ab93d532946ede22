//! Starts the parts of a node.

use std::sync::Arc;

use raft_core::ports::{
    BootstrapFingerprint, Inbox, LogReader, LogStore, SnapshotStore, StateMachine, StorageFailure,
    Transport,
};
use raft_core::{CompactionPolicy, Config, Identity, LogId, LogIndex, Recovered, TermRuns};
use tokio::sync::oneshot;

use crate::bootstrap::{self, Bootstrap, FirstStateRequest};
use crate::clock::Clock;
use crate::disk_budget::DiskBudget;
use crate::error::{BoxError, StartError, StopReason};
use crate::history::Retirement;
use crate::host::{Host, NodeThread};
use crate::hosted::{LogOpening, LogReports, Pending};
use crate::inbox::NodeInbox;
use crate::life::{Life, LifeOptions, Porter};
use crate::mailbox::{ApplierReport, Mailbox, QueueLimits, SnapshotReport};
use crate::observation::counters::Counters;
use crate::observation::peer_refusals::PeerRefusals;
use crate::snapshots::recovery::{self, Position};
use crate::snapshots::writer::SnapshotTask;
use crate::snapshots::{SnapshotOptions, Snapshots};
use crate::threads::applier::{Applier, ApplierTask};
use crate::threads::digests::DigestSchedule;
use crate::threads::log_reader::ReadTask;
use crate::threads::log_writer::LogWriter;
use crate::threads::on_demand::OnDemand;
use crate::threads::persister::Persister;
use crate::threads::snapshot_writer;
use crate::threads::work_queue::WorkQueue;
use crate::threads::worker::{EndTime, Worker};
use crate::threads::{Threads, log_reader};
use crate::witness::{is_witness_by_log, is_witness_store, mark_witness_store};
use crate::witness_disk::{LogRoom, WitnessDisk};

/// What a cluster that begins with a state needs.
const SNAPSHOTS: &str = "a snapshot store for its first state";

/// Starts the transport with the inbox for what it receives.
pub(crate) type StartTransport =
    Box<dyn FnOnce(Arc<dyn Inbox>) -> Result<Arc<dyn Transport>, BoxError> + Send>;
type OpenedStore = Result<(Recovered, Box<dyn LogReader>), StartError>;
type OpenedStateMachine = Result<Position, StartError>;

/// The thread of the state machine. It waits for the terms of the log, and then sends the position
/// of the state machine in it.
type StartedApplier =
    (Worker<ApplierTask>, oneshot::Sender<TermRuns>, oneshot::Receiver<OpenedStateMachine>);

/// Where a node has its log.
pub(crate) enum LogSource {
    Store(Box<dyn LogStore>),
    Shared(LogOpening),
}

/// Starts the parts of one node.
pub(crate) struct Starter {
    pub(crate) host: Host,
    /// The beginning of the names of its threads.
    thread_prefix: String,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) refusals: Arc<PeerRefusals>,
    /// `None` in a node without a snapshot store.
    pub(crate) snapshots: Option<Arc<Snapshots>>,
    /// That of a witness, which runs like a node without a snapshot store.
    witness_store: Option<Arc<dyn SnapshotStore>>,
    /// At a witness with a log of its own.
    pub(crate) log_room: Option<Arc<LogRoom>>,
    disk: Option<DiskBudget>,
    has_witness_marker: bool,
    identity: Identity,
    compaction: CompactionPolicy,
    pub(crate) end_time: Arc<EndTime>,
}

/// The content of the log store and of the state machine.
pub(crate) struct Opened {
    pub(crate) recovered: Recovered,
    position: Position,
    /// Whether this start has created the log of a group.
    is_new_group: bool,
}

impl Starter {
    pub(crate) fn new(
        config: &Config,
        host: Host,
        queues: QueueLimits,
        snapshots: Option<SnapshotOptions>,
        end_time: EndTime,
    ) -> Self {
        let mailbox = Arc::new(Mailbox::new(queues));
        let counters = Arc::<Counters>::default();
        let store = snapshots.as_ref().map(|options| Arc::clone(&options.store));
        let disk = snapshots.as_ref().and_then(|options| options.disk.clone());
        let log_room = (config.is_witness() && host.pool.is_none()).then(Arc::default);
        let snapshots = snapshots
            .filter(|_| !config.is_witness())
            .map(|options| Snapshots::new(options, Arc::clone(&mailbox), Arc::clone(&counters)));
        Self {
            host,
            thread_prefix: format!("raft-{}", config.identity().node),
            mailbox,
            counters,
            refusals: Arc::default(),
            snapshots: snapshots.map(Arc::new),
            has_witness_marker: store.as_deref().is_some_and(is_witness_store),
            witness_store: store.filter(|_| config.is_witness()),
            log_room,
            disk,
            identity: config.identity(),
            compaction: config.compaction,
            end_time: Arc::new(end_time),
        }
    }

    /// Starts the threads. The log store and the state machine are opened on their threads, at the
    /// same time; an empty store is bootstrapped. Then the state machine is restored to a snapshot if
    /// it is behind the log.
    pub(crate) async fn start_threads(
        &self,
        log: LogSource,
        bootstrap: Option<Bootstrap>,
        state_machine: Box<dyn StateMachine>,
        digests: DigestSchedule,
    ) -> Result<(Threads, Opened), StartError> {
        self.check_kind(&Recovered::default())?;
        let is_new_group =
            matches!(&log, LogSource::Shared(it) if bootstrap::is_empty(&it.recovered));
        let (request, first_state) = oneshot::channel();
        let (mut persister, recovered) = match log {
            LogSource::Store(store) => self.start_persister(store, bootstrap, request)?,
            LogSource::Shared(opening) => self.join_log(opening, bootstrap, request),
        };
        let (mut applier, terms, position) =
            self.start_applier(state_machine, digests, first_state)?;
        let opened = async {
            let (recovered, reader) = recovered.await?;
            self.check_kind(&recovered)?;
            // The receiver is dropped by a thread that has failed, which reports the failure.
            let _ = terms.send(recovered.terms.clone());
            let position = opened(position.await)?;
            let workers = (self.start_log_reader(reader)?, self.start_snapshot_writer()?);
            Ok((workers, Opened { recovered, position, is_new_group }))
        };
        match opened.await {
            Ok(((log_reader, writer), opened)) => {
                Ok((Threads::new(persister, log_reader, applier, writer), opened))
            }
            Err(error) => {
                persister.finish().await;
                applier.finish().await;
                // A thread that panicked has reported the panic by now.
                match self.mailbox.close().failure {
                    Some(StopReason::Panicked { part, message }) => {
                        Err(StartError::Panicked { part, message })
                    }
                    Some(_) | None => Err(error),
                }
            }
        }
    }

    /// Data without a sign of a witness is that of a full member.
    fn check_kind(&self, log: &Recovered) -> Result<(), StartError> {
        let by_log = is_witness_by_log(log, self.identity)
            .or_else(|| (log.terms.last() != LogId::ORIGIN).then_some(false));
        match self.has_witness_marker.then_some(true).or(by_log) {
            Some(is_witness) if is_witness != self.witness_store.is_some() => {
                Err(StartError::OtherKind { is_witness })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Creates the core. Its first inputs report the applied index of the state machine, and what is
    /// durable outside of the log. Also returns the retirement that the log has recorded.
    pub(crate) fn create_core(
        &self,
        config: Config,
        opened: Opened,
        clock: &Clock,
    ) -> Result<(raft_core::Node, Option<Retirement>), StartError> {
        let Opened { mut recovered, position, is_new_group } = opened;
        let retirement = Retirement::take_from(&mut recovered);
        let committed = self.snapshots.as_ref().and_then(|it| it.gate()?.committed());
        let committed = committed.filter(|&it| recovered.terms.contains(it));
        // Until it has replayed, a machine cannot be captured, and a leader may need a snapshot to commit anything.
        for entry in committed.into_iter().chain(position.replays_to) {
            recovered.hard_state.commit = recovered.hard_state.commit.max(entry.index);
        }
        let start = if is_new_group { raft_core::Node::first_start } else { raft_core::Node::new };
        let core = start(config, recovered, clock.now())?;
        self.report(&position);
        Ok((core, retirement))
    }

    pub(crate) fn create_life(
        &self,
        mut options: LifeOptions,
        core: &raft_core::Node,
        retirement: Option<Retirement>,
    ) -> Result<Box<Life>, StartError> {
        // Every release that knows witnesses reads a record, so the option protects nothing.
        options.allows_rollback &=
            !core.config().is_witness() && !core.membership().has_witnesses();
        let snapshots = self.snapshots.as_deref().map(Snapshots::list).unwrap_or_default();
        let begins_history = self.host.simulation().is_none_or(|host| host.has_history());
        let life = Box::new(Life::new(options, core, &snapshots, begins_history));
        life.check_start(retirement)?;
        Ok(life)
    }

    fn report(&self, position: &Position) {
        let (last, durable) = (position.applied.index, position.durable);
        self.mailbox.post(|arrivals| {
            if last > LogIndex::ZERO {
                let applied = ApplierReport::Applied { last, outputs: Vec::new() };
                arrivals.applier_reports.push(applied);
            }
            if durable > LogIndex::ZERO {
                arrivals.applier_reports.push(ApplierReport::Durable(durable));
            }
            if let Some(last) = position.snapshot {
                arrivals.snapshot_reports.push(SnapshotReport::Held(last));
            }
        });
    }

    pub(crate) fn start_transport(
        &self,
        start: StartTransport,
        config: &Config,
        fingerprint: Option<BootstrapFingerprint>,
        porter: Arc<Porter>,
    ) -> Result<Arc<dyn Transport>, StartError> {
        let (mailbox, counters) = (Arc::clone(&self.mailbox), Arc::clone(&self.counters));
        let refusals = Arc::clone(&self.refusals);
        let snapshots = self.snapshots.as_ref().map(Arc::downgrade);
        let inbox = NodeInbox { mailbox, counters, refusals, snapshots, fingerprint, porter };
        let transport = start(Arc::new(inbox)).map_err(StartError::Transport)?;
        if let Some(message_bytes_max) = transport.message_bytes_max() {
            config.check_transport(message_bytes_max)?;
        }
        Ok(transport)
    }

    fn start_persister(
        &self,
        mut store: Box<dyn LogStore>,
        bootstrap: Option<Bootstrap>,
        applier: oneshot::Sender<FirstStateRequest>,
    ) -> Result<(LogWriter, Pending<OpenedStore>), StartError> {
        let (outcome, receiver) = oneshot::channel();
        let (mailbox, counters) = (Arc::clone(&self.mailbox), Arc::clone(&self.counters));
        // A simulation numbers the disks of its machines.
        let incarnation = (!self.host.is_simulated()).then_some(self.identity.incarnation);
        let (room, disk) = (self.log_room.clone(), self.disk.clone());
        let worker =
            self.start_worker(NodeThread::Log, move |queue: Arc<WorkQueue<_>>| async move {
                let recovered =
                    bootstrap::recover(store.as_mut(), incarnation, bootstrap, applier).await;
                let recovered = recovered.map(|recovered| (recovered, store.reader()));
                let room = room.filter(|_| recovered.is_ok());
                let disk = room.and_then(|room| WitnessDisk::open(room, disk, store.as_mut()));
                // If the start was cancelled, the queue is closed and empty.
                let _ = outcome.send(recovered);
                let persister = Persister {
                    never_blocks: store.never_blocks() && disk.is_none(),
                    store,
                    mailbox: Arc::clone(&mailbox),
                    counters,
                    persists: Vec::new(),
                    disk: disk.map(Box::new),
                };
                queue.run(Box::new(persister), mailbox).await;
            })?;
        Ok((LogWriter::Own(worker), Box::pin(async { opened(receiver.await) })))
    }

    fn join_log(
        &self,
        LogOpening { recovered, log }: LogOpening,
        bootstrap: Option<Bootstrap>,
        applier: oneshot::Sender<FirstStateRequest>,
    ) -> (LogWriter, Pending<OpenedStore>) {
        let (mailbox, counters) = (Arc::clone(&self.mailbox), Arc::clone(&self.counters));
        let writer = LogWriter::Shared(Arc::clone(&log), Arc::clone(&self.end_time));
        let opening = async move {
            let (recovered, first) = bootstrap::prepare(recovered, bootstrap, applier).await?;
            Ok((recovered, log.open(first, LogReports { mailbox, counters }).await?))
        };
        (writer, Box::pin(opening))
    }

    fn start_applier(
        &self,
        mut state_machine: Box<dyn StateMachine>,
        digests: DigestSchedule,
        first_state: oneshot::Receiver<FirstStateRequest>,
    ) -> Result<StartedApplier, StartError> {
        let (opened, receiver) = oneshot::channel();
        let (terms_sender, terms) = oneshot::channel::<TermRuns>();
        let (mailbox, counters) = (Arc::clone(&self.mailbox), Arc::clone(&self.counters));
        let shared_flush = self.host.pool.as_ref().and_then(|pool| pool.shared_flush());
        let (snapshots, compaction) = (self.snapshots.clone(), self.compaction);
        let witness_store = self.witness_store.clone();
        let reports = Arc::clone(&mailbox);
        // In a box: the task lasts as long as the node, and would keep the room for all that the opening uses.
        let opening = Box::pin(async move {
            // A leader may have replaced the first state, so the state machine gets that in the store.
            let is_first = |applied| applied == LogId::FIRST_STATE.index;
            let mut applied = state_machine.applied();
            let mut is_doubtful = applied.as_ref().is_ok_and(|&applied| is_first(applied))
                && state_machine.replays_to() <= LogId::FIRST_STATE.index;
            if let Ok(FirstStateRequest { state, installed }) = first_state.await {
                is_doubtful = false;
                let before = std::mem::replace(&mut applied, Ok(LogId::FIRST_STATE.index));
                let _ = installed.send(before.map_err(StartError::from).and_then(|before| {
                    let snapshots = snapshots.as_deref().ok_or(StartError::Missing(SNAPSHOTS))?;
                    snapshots.install_first_state(state, before, &mut *state_machine)
                }));
            }
            // Without the log the start has failed or was cancelled.
            let terms = terms.await.ok()?;
            let position = applied.map_err(StartError::from).and_then(|applied| {
                if let Some(store) = witness_store {
                    mark_witness_store(&*store).map_err(StorageFailure::of)?;
                    return Ok(Position {
                        applied: terms.base(),
                        replays_to: None,
                        durable: LogIndex::ZERO,
                        snapshot: None,
                    });
                }
                let held = snapshots.as_deref().map(Snapshots::list).unwrap_or_default();
                let is_held = held.iter().any(|held| held.last == LogId::FIRST_STATE);
                let is_restored = is_doubtful && is_held && terms.base() == LogId::FIRST_STATE;
                let applied = if is_restored { LogIndex::ZERO } else { applied };
                recovery::recover(applied, &terms, snapshots.as_deref(), &mut *state_machine)
            });
            let found = position.as_ref().ok().copied();
            let _ = opened.send(position);
            let position = found?;
            let mut applier = Box::new(Applier::new(
                state_machine,
                &position,
                snapshots,
                &compaction,
                digests,
                Arc::clone(&mailbox),
                counters,
            ));
            applier.share_flush(shared_flush);
            if let Err(failure) = applier.digest(position.applied.index) {
                mailbox.fail(failure.into());
                return None;
            }
            Some(applier)
        });
        let worker =
            self.start_worker(NodeThread::Apply, move |queue: Arc<WorkQueue<_>>| async move {
                if let Some(applier) = opening.await {
                    queue.run(applier, reports).await;
                }
            })?;
        Ok((worker, terms_sender, receiver))
    }

    fn start_snapshot_writer(&self) -> Result<Option<OnDemand<SnapshotTask>>, StartError> {
        let Some(snapshots) = self.snapshots.clone() else { return Ok(None) };
        let work = move |queue: Arc<WorkQueue<_>>| async move {
            snapshot_writer::run(&snapshots, &queue).await
        };
        self.start_on_demand(NodeThread::Snapshot, work).map(Some)
    }

    fn start_log_reader(
        &self,
        reader: Box<dyn LogReader>,
    ) -> Result<OnDemand<ReadTask>, StartError> {
        let mailbox = Arc::clone(&self.mailbox);
        self.start_on_demand(NodeThread::Read, move |queue: Arc<WorkQueue<_>>| async move {
            log_reader::run(reader, &mailbox, &queue).await;
        })
    }

    /// A thread is started at once, because that may fail.
    fn start_on_demand<T: Send + 'static, F: Future<Output = ()> + Send>(
        &self,
        thread: NodeThread,
        work: impl FnOnce(Arc<WorkQueue<T>>) -> F + Send + 'static,
    ) -> Result<OnDemand<T>, StartError> {
        if self.host.pool.is_none() {
            return self.start_worker(thread, work).map(OnDemand::started);
        }
        let (host, end_time, mailbox) =
            (self.host.clone(), Arc::clone(&self.end_time), Arc::clone(&self.mailbox));
        Ok(OnDemand::new(move || {
            Worker::start("", thread, &host, end_time, mailbox, work)
                .expect("a pool takes every task")
        }))
    }

    fn start_worker<T: Send + 'static, F: Future<Output = ()> + Send>(
        &self,
        thread: NodeThread,
        work: impl FnOnce(Arc<WorkQueue<T>>) -> F + Send + 'static,
    ) -> Result<Worker<T>, StartError> {
        let (end_time, mailbox) = (Arc::clone(&self.end_time), Arc::clone(&self.mailbox));
        Worker::start(&self.thread_prefix, thread, &self.host, end_time, mailbox, work)
            .map_err(|source| StartError::Thread { part: thread.port(), source })
    }
}

/// The result that a thread sent for its port. A thread that sent none has panicked.
fn opened<T, E: Into<StartError>>(
    received: Result<Result<T, E>, oneshot::error::RecvError>,
) -> Result<T, StartError> {
    received
        .map_err(|_| StartError::Panicked { part: "port", message: "no message".to_owned() })?
        .map_err(Into::into)
}
