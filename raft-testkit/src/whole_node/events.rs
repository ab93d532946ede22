//! What the processes of a whole node have done, until the cluster takes it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Effect, Input, LogIndex, Node, Persist};
use raft_server_node::{NodeHandle, StartError, StopReason};

use crate::simulation::{Harness, TransportCall};
use crate::trace::record::CommandOutcome;

/// Oldest first. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Events(Arc<Mutex<VecDeque<HostEvent>>>);

/// Something that a process has done.
pub(crate) enum HostEvent {
    /// The core was created from what the log store holds.
    CoreStarted(Box<Node>),
    Started(Result<NodeHandle, StartError>),
    Stopped(StopReason),
    /// An input, its effects, and a copy of the core after the step.
    Stepped(Box<(Input, Vec<Effect>, Node)>),
    /// The log store has made these changes durable.
    Durable(Vec<Persist>),
    /// The state machine has returned an output.
    Output(LogIndex, Bytes),
    Transport(Box<TransportCall>),
    /// The handle has returned the outcome of the request with this number, and the output of a command.
    Responded(u64, CommandOutcome, Option<(LogIndex, Bytes)>),
}

impl Events {
    pub(crate) fn report(&self, event: HostEvent) {
        self.queue().push_back(event);
    }

    pub(crate) fn queue(&self) -> MutexGuard<'_, VecDeque<HostEvent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Harness for Events {
    fn core_started(&self, core: &Node) {
        self.report(HostEvent::CoreStarted(Box::new(core.clone())));
    }

    fn core_stepped(&self, _clock: Duration, input: &Input, effects: &[Effect], core: &Node) {
        self.report(HostEvent::Stepped(Box::new((input.clone(), effects.to_vec(), core.clone()))));
    }

    fn on_durable(&self, changes: &[Persist]) {
        self.report(HostEvent::Durable(changes.to_vec()));
    }

    fn on_output(&self, index: LogIndex, output: &Bytes) {
        self.report(HostEvent::Output(index, output.clone()));
    }
}
