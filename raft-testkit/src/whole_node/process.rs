//! A whole node, and the start of its process.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use raft_core::ports::{Inbox, LogStore, SnapshotStore, StateMachine};
use raft_core::{Config, Entry, Identity, Input, LogId, LogIndex, RequestId};
use raft_server_node::{
    Node, NodeBuilder, NodeHandle, QueueLimits, SimulatedHost, SnapshotOptions, StartError,
    StopReason,
};
use raft_storage::MemSnapshotStore;

use super::executor::Executor;
use super::host::{Host, HostEvent};
use super::lent::Lent;
use super::snapshot_store::ControlledSnapshots;
use super::transport::ReportingTransport;
use crate::network::InFlight;

/// What a node of a cluster has in addition if it is a whole node.
pub(crate) struct WholeNode<M, S> {
    pub(crate) host: Host,
    pub(crate) machine: Lent<M>,
    pub(crate) store: Lent<S>,
    /// That of the process that was started last.
    pub(crate) snapshots: Option<Arc<dyn SnapshotStore>>,
    /// How long a batch of the state machine takes, and one of the snapshot store.
    pub(crate) apply_time: Option<Duration>,
    pub(crate) snapshot_time: Option<Duration>,
    pub(crate) process: Process,
}

/// What the cluster knows of a process. Empty while the node is down.
#[derive(Default)]
pub(crate) struct Process {
    pub(crate) handle: Option<NodeHandle>,
    /// Set when the transport starts.
    pub(crate) inbox: Arc<OnceLock<Arc<dyn Inbox>>>,
    pub(crate) start_error: Option<StartError>,
    pub(crate) stop_reason: Option<StopReason>,
    /// Whether the core has not learned yet how far the state machine is.
    pub(crate) is_starting: bool,
    /// What the state machine has to do, in this order, each with the record of its step.
    pub(crate) applying: VecDeque<(Applying, u64)>,
    /// The record of the last step.
    pub(crate) last_step: Option<u64>,
    /// The message that was passed to the node and that its core has not handled yet.
    pub(crate) arriving: Option<InFlight>,
    /// Likewise an input that the test has requested, with the text of its record.
    pub(crate) action: Option<(Input, String)>,
    /// Likewise the number of a request of the test, with its record.
    pub(crate) request: Option<(u64, u64)>,
    /// The reads in the core: the index that each must see, and its number if the test has requested it.
    pub(crate) reads: BTreeMap<RequestId, ((LogIndex, u64), Option<u64>)>,
    /// The numbers of the reads that the core has permitted without a confirmation.
    pub(crate) local_reads: BTreeSet<u64>,
}

/// Work of a state machine.
pub(crate) enum Applying {
    /// An entry, and the proposal that waits for it.
    Entry(Entry, Option<RequestId>),
    Restore(LogId),
}

/// Changes a value for the node with this id.
type Adjust<T> = Arc<dyn Fn(u64, T) -> T + Send + Sync>;

/// How the processes of a cluster are started.
pub(crate) struct WholeOptions {
    pub(crate) open_snapshots: Box<dyn Fn(Identity) -> Arc<dyn SnapshotStore> + Send + Sync>,
    pub(crate) snapshot_options: Adjust<SnapshotOptions>,
    pub(crate) builder: Adjust<NodeBuilder>,
}

impl<M: StateMachine, S: LogStore> WholeNode<M, S> {
    pub(crate) fn new(at: usize, executor: &Executor) -> Self {
        let host = Host::new(at, executor.tasks().clone());
        Self {
            machine: Lent::new(host.clone()),
            store: Lent::new(host.clone()),
            host,
            snapshots: None,
            apply_time: None,
            snapshot_time: None,
            process: Process::default(),
        }
    }

    /// Spawns the task that starts a process and waits until it has stopped.
    pub(crate) fn start(&mut self, config: Config, options: &WholeOptions, fires_timers: bool) {
        let identity = config.identity();
        // A store on a disk has a lock.
        self.snapshots = None;
        let store = Arc::clone(self.snapshots.insert((options.open_snapshots)(identity)));
        let snapshots =
            SnapshotOptions::new(ControlledSnapshots { store, host: self.host.clone() });
        let mut queues = QueueLimits::default();
        if !fires_timers {
            // Proposals that wait for further ones would do so for ever.
            queues.batch_delay_max = Duration::ZERO;
        }
        self.process = Process::default();
        let (host, inbox) = (self.host.clone(), Arc::clone(&self.process.inbox));
        let builder = Node::builder()
            .queues(queues)
            .snapshots((options.snapshot_options)(identity.node.get(), snapshots));
        let builder = (options.builder)(identity.node.get(), builder)
            .simulated(self.host.clone())
            .config(config)
            .store(self.store.clone())
            .state_machine(self.machine.clone())
            .connect(move |own| {
                inbox.get_or_init(|| own);
                Ok(ReportingTransport(move |call| {
                    host.report(HostEvent::Transport(Box::new(call)))
                }))
            });
        let host = self.host.clone();
        self.host.spawn(Box::pin(async move {
            let started = builder.start().await;
            let handle = started.as_ref().ok().cloned();
            host.report(HostEvent::Started(started));
            if let Some(handle) = handle {
                host.report(HostEvent::Stopped(handle.stopped().await));
            }
        }));
    }
}

impl Applying {
    pub(crate) const fn index(&self) -> LogIndex {
        match self {
            Self::Entry(entry, _) => entry.id.index,
            Self::Restore(last) => last.index,
        }
    }
}

impl Default for WholeOptions {
    /// Each incarnation of a node has a snapshot store in memory.
    fn default() -> Self {
        let stores = Mutex::new(BTreeMap::<_, MemSnapshotStore>::new());
        let open_snapshots = move |identity: Identity| {
            let mut stores = stores.lock().unwrap_or_else(PoisonError::into_inner);
            let store = stores.entry((identity.node, identity.incarnation)).or_default();
            Arc::new(store.restarted()) as Arc<dyn SnapshotStore>
        };
        Self {
            open_snapshots: Box::new(open_snapshots),
            snapshot_options: Arc::new(|_, options| options),
            builder: Arc::new(|_, builder| builder),
        }
    }
}
