//! Whole nodes in one thread and in virtual time.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::poll_immediate;
use raft_core::Settings;
use raft_core::ports::StateMachine;
use raft_server_node::{
    Consistency, NodeHandle, NodeStatus, ProposeError, QueueLimits, ReadError, ReadOutput,
};
use raft_testkit::{Cluster, MemLogStore, Timers};

use super::machine::Machine;

pub(crate) type Nodes<M = Machine> = Cluster<M>;

/// Fails a test that would wait forever. No step of a test takes nearly as long.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(30);
/// Enough for several heartbeats.
pub(crate) const A_WHILE: Duration = Duration::from_millis(100);
/// With this election timeout, followers campaign soon after they have lost their leader.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_millis(150);

/// The default consistency.
pub(crate) const LINEARIZABLE: Consistency = Consistency::Linearizable;
/// A state of any age.
pub(crate) const LOCAL: Consistency = Consistency::Local { staleness_max: None };

/// The reason of the failures that a cluster injects.
pub(crate) const INJECTED: &str = "the test injected a failure";

/// Leaders send heartbeats, and elections happen only when a test starts one.
pub(crate) const fn without_elections(settings: &mut Settings) {
    settings.election_timeout_min = Duration::from_secs(600);
    settings.heartbeat_interval = Duration::from_millis(20);
}

/// Nodes [without elections](without_elections). A restart loses the content of the state machine.
pub(crate) fn nodes(size: usize) -> Nodes {
    nodes_with(size, |_| Machine::default())
}

pub(crate) fn nodes_with<M: StateMachine>(
    size: usize,
    machine: impl Fn(u64) -> M + Send + Sync + 'static,
) -> Nodes<M> {
    let cluster = Cluster::with(size, machine, |_| MemLogStore::new());
    let cluster = cluster.reopening(|_, store| store.restarted());
    cluster.whole_nodes().timers(Timers::On).config(without_elections)
}

pub(crate) fn nodes_with_short_timeout(size: usize) -> Nodes {
    nodes(size).config(|settings| settings.election_timeout_min = SHORT_TIMEOUT)
}

pub(crate) fn with_queues(c: Nodes, change: impl FnOnce(&mut QueueLimits)) -> Nodes {
    let mut queues = QueueLimits::default();
    change(&mut queues);
    c.node_builder(move |_, builder| builder.queues(queues))
}

/// Elects node 1, and returns its handle. Entry 1 is the empty one of its term.
pub(crate) fn led<M: StateMachine>(mut c: Nodes<M>) -> (Nodes<M>, NodeHandle) {
    c.elect(1);
    let leader = c.node_handle(1);
    (c, leader)
}

/// Makes a request that has to wait. `block_on` returns its outcome, and a drop cancels it.
pub(crate) fn begin<F: Future>(c: &mut Nodes, request: F) -> Pin<Box<F>> {
    let mut request = Box::pin(request);
    assert!(c.block_on(poll_immediate(&mut request)).is_none(), "the request has ended at once");
    request
}

/// Proposes a command, and waits for its outcome.
pub(crate) fn write(c: &mut Nodes, node: u64, command: &str) -> Result<Bytes, ProposeError> {
    let handle = c.node_handle(node);
    c.block_on(handle.propose(bytes(command)))
}

/// Has node 1 apply these commands, one after another.
pub(crate) fn write_all(c: &mut Nodes, commands: impl IntoIterator<Item: ToString>) {
    for command in commands {
        write(c, 1, &command.to_string()).expect("it is applied");
    }
}

/// Reads the number of commands.
pub(crate) fn count(c: &mut Nodes, node: u64, kind: Consistency) -> Result<ReadOutput, ReadError> {
    let handle = c.node_handle(node);
    c.block_on(handle.read(bytes("count"), kind))
}

pub(crate) fn status<M: StateMachine>(c: &mut Nodes<M>, node: u64) -> NodeStatus {
    let handle = c.node_handle(node);
    c.block_on(handle.status())
}

pub(crate) fn shut_down(c: &mut Nodes, node: u64) {
    let handle = c.node_handle(node);
    c.block_on(handle.shutdown());
}

/// Lets time pass until this node has the state of node 1.
pub(crate) fn converges(c: &mut Nodes, node: u64) {
    c.run_until(WAIT_MAX, |c| c.converged().is_ok());
    assert_eq!(c.machine(node).commands(), c.machine(1).commands());
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// The result of a linearizable read.
pub(crate) fn current(text: &str) -> ReadOutput {
    ReadOutput { output: bytes(text), staleness: Some(Duration::ZERO) }
}

/// The result of a read of a state of any age.
pub(crate) fn of_any_age(text: &str) -> ReadOutput {
    ReadOutput { output: bytes(text), staleness: None }
}
