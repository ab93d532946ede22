//! Starts, runs and ends the processes of whole nodes.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{LogStore, StateMachine};
use raft_core::{Node, RecoveryError, Timestamp};
use raft_server_node::{NodeThread, StartError, StopReason};

use crate::cluster::settings::Timers;
use crate::cluster::sim_cluster::Cluster;
use crate::port_call::PortCall;
use crate::sim_node::Completion;
use crate::simulation::Machine;
use crate::trace::record::{Liveness, RecordKind};
use crate::whole_node::{HostEvent, Process, WholeNode};

/// Tasks that run so often without any time passing would do so for ever.
const ROUNDS_MAX: u64 = 1_000_000;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Like [`Cluster::try_restart`], with every reason for which a whole node does not start.
    ///
    /// # Errors
    /// The error of [`NodeBuilder::start`](raft_server_node::NodeBuilder::start). The node stays down.
    ///
    /// # Panics
    /// If there is no such node, or it is no whole node.
    pub fn try_restart_whole(&mut self, node: u64) -> Result<(), StartError> {
        self.require_whole("try_restart_whole");
        let at = self.slot(node);
        self.reopen(at);
        self.start_process(at)
    }

    /// [`Cluster::try_restart`] for a whole node.
    pub(in crate::cluster) fn restart_process(&mut self, node: u64) -> Result<(), RecoveryError> {
        match self.try_restart_whole(node) {
            Ok(()) => Ok(()),
            Err(StartError::Recovery(error)) => Err(error),
            Err(error) => {
                self.fail(&format!("node {node} does not start\n{}", with_causes(&error)))
            }
        }
    }

    /// Starts the first process of every node.
    pub(in crate::cluster) fn start_processes(&mut self) {
        let size = self.size();
        let whole = self.whole_mut();
        whole.nodes = (0..size).map(|at| WholeNode::new(at, &whole.executor)).collect();
        for at in 0..size {
            if let Err(error) = self.start_process(at) {
                self.fail(&format!("node {} does not start\n{}", at + 1, with_causes(&error)));
            }
        }
    }

    fn start_process(&mut self, at: usize) -> Result<(), StartError> {
        // The time of a core begins with its process.
        self.nodes[at].clock.restart(self.now);
        let (config, fires_timers) = (self.nodes[at].config.clone(), self.fires_timers());
        let whole = self.whole_mut();
        whole.nodes[at].start(config, &whole.options, fires_timers);
        self.settle_whole();
        self.process_mut(at).start_error.take().map_or(Ok(()), Err)
    }

    /// The process has crashed: its tasks never run again.
    pub(in crate::cluster) fn end_process(&mut self, at: usize) {
        let whole = self.whole_mut();
        let (runtime, node) = (whole.executor.runtime(), &mut whole.nodes[at]);
        let context = runtime.enter();
        node.host.machine.crash();
        drop(context);
        (node.process, *node.host.report()) = (Process::default(), None);
        let events = mem::take(&mut *node.events.queue());
        drop(events);
        self.disconnect(at);
    }

    /// Runs the tasks of all nodes until each of them waits, and takes what they have done.
    pub(in crate::cluster) fn settle_whole(&mut self) {
        self.whole().executor.advance_to(self.now);
        for _ in 0..ROUNDS_MAX {
            self.deliver_host_messages();
            self.set_controls();
            self.swap_ports();
            let has_polled = self.whole().executor.poll_woken();
            self.swap_ports();
            if !self.take_events() && !has_polled {
                return;
            }
        }
        self.fail(&format!(
            "tasks have run {ROUNDS_MAX} times at one virtual time, and do not wait"
        ));
    }

    /// Advances the virtual time to the next timer of a task and runs that. Returns false if there is none
    /// until `end`.
    pub(in crate::cluster) fn run_next_task(&mut self, end: Timestamp) -> bool {
        let Some(woken_at) = self.whole().executor.wait(end) else {
            self.now = self.now.max(end);
            return false;
        };
        self.now = self.now.max(woken_at);
        self.settle_whole();
        true
    }

    pub(super) fn fires_timers(&self) -> bool {
        self.settings.timers == Timers::On
    }

    pub(in crate::cluster) fn host(&self, at: usize) -> &Arc<Machine> {
        &self.whole().nodes[at].host.machine
    }

    pub(super) fn process(&self, at: usize) -> &Process {
        &self.whole().nodes[at].process
    }

    pub(super) fn process_mut(&mut self, at: usize) -> &mut Process {
        &mut self.whole_mut().nodes[at].process
    }

    /// Passes on what the actions of the test have set.
    fn set_controls(&mut self) {
        let fires_timers = self.fires_timers();
        let Some(whole) = &self.whole else { return };
        for (node, whole) in self.nodes.iter_mut().zip(&whole.nodes) {
            let faults = [
                (&mut node.write_fault, PortCall::Persist),
                (&mut node.read_fault, PortCall::Fetch),
            ];
            let failing =
                faults.into_iter().filter_map(|(is_set, call)| mem::take(is_set).then_some(call));
            let machine = &whole.host.machine;
            machine.faults().failing.extend(failing);
            machine.faults().command_fault.clone_from(&node.command_fault);
            machine.faults().durable_state = node.snapshots.flushed();
            machine.set_clock(node.clock, fires_timers);
            if node.liveness == Liveness::Blocked {
                machine.pause()
            } else {
                machine.resume()
            }
            let (disk, write_time) = (node.disk_completion, node.write_time);
            set_pace(machine, NodeThread::Log, write_time.map_or(disk, Completion::Takes));
            set_pace(machine, NodeThread::Read, write_time.map_or(disk, |_| Completion::Immediate));
            set_pace(machine, NodeThread::Apply, node.apply_completion);
            set_pace(machine, NodeThread::Snapshot, node.capture_completion);
        }
    }

    /// Lends the log stores and the state machines to their nodes, or takes them back.
    fn swap_ports(&mut self) {
        let Some(whole) = &self.whole else { return };
        for (node, whole) in self.nodes.iter_mut().zip(&whole.nodes) {
            whole.store.swap(&mut node.store);
            whole.machine.swap(&mut node.machine);
        }
    }

    /// Returns whether there was an event.
    fn take_events(&mut self) -> bool {
        let mut has_taken = false;
        for at in 0..self.nodes.len() {
            // One at a time: taking an event may run tasks, and take the next ones.
            while let Some(event) = self.next_event_of(at) {
                has_taken = true;
                self.take_event(at, event);
                self.panic_if_violated();
            }
        }
        has_taken
    }

    fn next_event_of(&self, at: usize) -> Option<HostEvent> {
        self.whole().nodes[at].events.queue().pop_front()
    }

    fn take_event(&mut self, at: usize, event: HostEvent) {
        match event {
            HostEvent::CoreStarted(core) => self.on_core_started(at, *core),
            HostEvent::Started(Ok(handle)) => self.process_mut(at).handle = Some(handle),
            HostEvent::Started(Err(error)) => self.process_mut(at).start_error = Some(error),
            HostEvent::Stopped(reason) => self.on_process_stopped(at, reason),
            HostEvent::Stepped(step) => self.on_stepped(at, *step),
            HostEvent::Durable(changes) => self.on_persisted(at, changes),
            HostEvent::Output(index, output) => {
                let record = self.last_step(at);
                self.checker.on_output(at, index, &output, record);
            }
            HostEvent::Transport(call) => self.on_transport_call(at, *call),
            HostEvent::Responded(number, outcome, output) => {
                self.on_handle_responded(at, number, outcome, output);
            }
        }
    }

    fn on_core_started(&mut self, at: usize, core: Node) {
        let node = &mut self.nodes[at];
        node.status = core.status();
        node.core = Some(core);
        let restarts = node.liveness == Liveness::Down;
        node.starts += u64::from(restarts);
        let requests_before = (node.id.get() * 10_000 + node.starts) * 1_000_000_000;
        self.process_mut(at).applying.requests_before = requests_before;
        if !restarts {
            return;
        }
        let node = &mut self.nodes[at];
        (node.recorded_role, node.liveness) = (node.status.role, Liveness::Up);
        let record = self.record_at(at, RecordKind::Restarted, None);
        let status = &self.nodes[at].status;
        self.checker.on_restart(at, status, status.applied_index, record);
        let process = self.process_mut(at);
        (process.applying.is_starting, process.last_step) = (true, Some(record));
    }

    /// A node turns a panic into its stop. In a test it is a failure, as that of a core is.
    fn on_process_stopped(&mut self, at: usize, reason: StopReason) {
        let text = with_causes(&reason);
        let has_panicked =
            matches!(reason, StopReason::Panicked { .. } | StopReason::StateMachinePanicked { .. });
        let has_record = self.nodes[at].liveness == Liveness::Halted;
        self.nodes[at].halt();
        self.process_mut(at).stop_reason = Some(reason);
        let mut record = self.last_step(at);
        if !has_record {
            record = self.record_at(at, RecordKind::Halted { reason: text.clone() }, Some(record));
        }
        if has_panicked && self.settings.panic_on_violation {
            self.fail(&format!("node {} has stopped\n{text}", at + 1));
        }
        self.process_mut(at).last_step = Some(record);
    }
}

fn set_pace(machine: &Machine, thread: NodeThread, completion: Completion) {
    let time = if let Completion::Takes(time) = completion { time } else { Duration::ZERO };
    machine.slow_down(thread, time, Duration::MAX);
    machine.hold(thread, completion == Completion::Manual);
}

/// The text of an error and of its sources.
fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
