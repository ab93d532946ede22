//! A whole node, and the start of its process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use raft_core::ports::{Inbox, LogStore, SnapshotStore, StateMachine};
use raft_core::{Config, Identity, Input, LogIndex, RequestId};
use raft_server_node::{
    Node, NodeBuilder, NodeHandle, QueueLimits, SnapshotOptions, StartError, StopReason,
};
use raft_storage::MemSnapshotStore;

use super::events::{Events, HostEvent};
use super::executor::Executor;
use crate::network::InFlight;
use crate::node_clock::NodeClock;
use crate::simulation::{Applying, Host, Machine, Port, SimulatedTransport, Snapshots};

/// What a node of a cluster has in addition if it is a whole node.
pub(crate) struct WholeNode<M, S> {
    pub(crate) host: Host,
    pub(crate) events: Events,
    /// The cluster owns both, so that a test can look at them. It lends them while tasks run.
    pub(crate) machine: Port<M>,
    pub(crate) store: Port<S>,
    /// The store of the process that was started last.
    pub(crate) snapshots: Option<Arc<Snapshots>>,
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
    pub(crate) applying: Applying,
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

/// Changes a value for the node with this id.
type Adjust<T> = Arc<dyn Fn(u64, T) -> T + Send + Sync>;

/// How the processes of a cluster are started.
pub(crate) struct WholeOptions {
    pub(crate) open_snapshots: Box<dyn Fn(Identity) -> Arc<dyn SnapshotStore> + Send + Sync>,
    pub(crate) snapshot_options: Adjust<SnapshotOptions>,
    pub(crate) builder: Adjust<NodeBuilder>,
    pub(crate) has_history: bool,
}

impl<M: StateMachine, S: LogStore> WholeNode<M, S> {
    pub(crate) fn new(at: usize, executor: &Executor) -> Self {
        let machine = Arc::new(Machine::on(executor.tasks_of(Some(at)), NodeClock::default()));
        let events = Events::default();
        let host = machine.with(events.clone());
        Self {
            machine: Port::new(&host, None),
            store: Port::new(&host, None),
            host,
            events,
            snapshots: None,
            process: Process::default(),
        }
    }

    /// Spawns the task that starts a process and waits until it has stopped.
    pub(crate) fn start(&mut self, config: Config, options: &WholeOptions, fires_timers: bool) {
        let identity = config.identity();
        // A store on a disk has a lock, so the earlier one is dropped first. Its damage lasts.
        let damaged = self.snapshots.take().map(|earlier| earlier.damaged().clone());
        let store = Snapshots::new(&self.host.machine, (options.open_snapshots)(identity));
        *store.damaged() = damaged.unwrap_or_default();
        self.snapshots = Some(Arc::clone(&store));
        let snapshots = self.host.machine.measuring(SnapshotOptions::shared(store), None);
        let mut queues = QueueLimits::default();
        if !fires_timers {
            // Proposals that wait for further ones would do so for ever.
            queues.batch_delay_max = Duration::ZERO;
        }
        self.process = Process::default();
        let (events, inbox) = (self.events.clone(), Arc::clone(&self.process.inbox));
        let builder = Node::builder()
            .queues(queues)
            .snapshots((options.snapshot_options)(identity.node.get(), snapshots));
        let mut builder = (options.builder)(identity.node.get(), builder);
        if !config.is_witness() {
            builder = builder.state_machine(self.machine.clone());
        }
        let builder =
            builder.simulated(self.host.clone()).config(config).store(self.store.clone()).connect(
                move |own| {
                    inbox.get_or_init(|| own);
                    Ok(SimulatedTransport(
                        move |call| {
                            events.report(HostEvent::Transport(Box::new(call)));
                            true
                        },
                        Duration::ZERO,
                    ))
                },
            );
        let events = self.events.clone();
        self.host.machine.set_history(options.has_history);
        self.host.machine.start_at_once();
        self.host.machine.spawn(Box::pin(async move {
            let started = builder.start().await;
            let handle = started.as_ref().ok().cloned();
            events.report(HostEvent::Started(started));
            if let Some(handle) = handle {
                events.report(HostEvent::Stopped(handle.stopped().await));
            }
        }));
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
            has_history: false,
        }
    }
}
