//! Checks the rules of Raft at every step of whole nodes, and records their traces.
//!
//! The nodes report what their cores do, and the simulated disks what is durable. So the rules that
//! [`Cluster`](crate::Cluster) checks hold for a node with its queues, its threads and its log writer, too:
//! a host that reports a write too early violates one at the next message.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::{
    Effect, Incarnation, Input, LogId, LogIndex, Membership, Message, Node, NodeId, Persist,
    Timestamp,
};

use super::membership_records::MembershipRecords;
use super::observed_node::Observed;
use super::observer_state::State;
use super::shared::Shared;
use super::wire_records::WireRecords;
use crate::check::Checker;
use crate::network::slot_of;
use crate::recorder::{NewRecord, Recorder};
use crate::trace::record::{
    CommandOutcome, Liveness, Loss, NodeState, RecordKind, Role, Side, Trace,
};

/// Observes the nodes of a run.
pub(super) struct Observer {
    shared: Arc<Shared>,
    state: Mutex<State>,
    recordings: Mutex<Vec<u8>>,
}

impl Observer {
    /// Observes the nodes of this configuration, in a run of this seed. A trace is recorded if `records` is
    /// set.
    pub(super) fn new(
        shared: &Arc<Shared>,
        membership: &Membership,
        seed: u64,
        records: bool,
    ) -> Self {
        let nodes: Vec<NodeId> = membership.members().into_iter().collect();
        let size = nodes.len();
        let mut recorder = Recorder::new(nodes);
        recorder.set_enabled(records);
        recorder.header.scenario = format!("node_swarm_seed_{seed}");
        recorder.header.title = format!("Whole nodes, seed {seed}");
        recorder.header.seed = seed;
        let checker = Checker::new(size, membership);
        let state = State {
            checker,
            recorder,
            wire: WireRecords::default(),
            memberships: MembershipRecords::default(),
            nodes: vec![Observed::default(); size],
            requests: 0,
        };
        Self { shared: Arc::clone(shared), state: Mutex::new(state), recordings: Mutex::default() }
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        slot_of(node) < self.state().nodes.len()
    }

    /// What the cores that have ended have recorded, as one file.
    pub(super) fn recordings(&self) -> MutexGuard<'_, Vec<u8>> {
        self.recordings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The records of the run. The last one is its violation, if it has one.
    pub(super) fn trace(&self) -> Trace {
        let state = &mut *self.state();
        state.record_violation(self.now(), &self.shared, None);
        state.recorder.trace()
    }

    /// The core of a process was created from what is on its disk.
    pub(super) fn core_started(&self, core: &Node) {
        let status = core.status();
        let (at, now) = (slot_of(status.node), self.now());
        let state = &mut *self.state();
        let Some(node) = state.nodes.get_mut(at) else { return };
        let kind = if node.state.is_some() { RecordKind::Restarted } else { RecordKind::Started };
        *node = Observed {
            state: Some(NodeState::of(&status, status.role.into(), Liveness::Up, Side::Majority)),
            is_starting: true,
            ..Observed::default()
        };
        let record = state.record(now, at, kind, None);
        state.checker.on_crash(at);
        state.checker.on_restart(at, &status, status.applied_index, record);
        state.memberships.on_start(&status);
        self.report(now, state);
    }

    /// A core has handled an input, at this reading of its clock.
    pub(super) fn core_stepped(
        &self,
        clock: Duration,
        input: &Input,
        effects: &[Effect],
        core: &Node,
    ) {
        let status = core.status();
        let (at, now) = (slot_of(status.node), self.now());
        let state = &mut *self.state();
        let Some(node) = state.nodes.get_mut(at) else { return };
        node.snapshots.on_step(effects, &status, &self.shared);
        node.restores.on_step(clock, effects, core, &self.shared);
        node.promotions.on_step(clock, input, effects, &status, &self.shared);
        if node.delays_command(input, effects) {
            let observed = format!("node {} accepts one", status.node);
            self.shared.violate("nodes that restore a snapshot refuse commands", &observed);
        }
        let earlier = node.state.replace(NodeState::of(
            &status,
            status.role.into(),
            Liveness::Up,
            Side::Majority,
        ));
        let record = state.record_input(now, at, input);
        state.on_input(at, input, record);
        let mut contradiction = None;
        let explained = state.checker.explain_step(at, effects, &status);
        for effect in effects {
            if let Effect::Persist(change) = effect {
                state.checker.on_persist(at, change, status.commit_index, record);
            }
        }
        state.checker.observe(at, &status, record);
        state.checker.check_notified(at, effects, &status, record);
        let mut role = earlier.map_or(Role::Follower, |earlier| earlier.role);
        for effect in effects {
            state.on_effect(now, at, effect, &mut role, record);
        }
        // Last: the other rules name the contradiction.
        state.checker.check_explained(at, explained, record);
        self.report(now, state);
        self.shared.count(|count| {
            contradiction = state.memberships.on_step(input, effects, &status, &mut count.inputs);
        });
        if let Some(observed) = contradiction {
            self.shared.violate("changes are made to the membership that was read", &observed);
        }
    }

    /// The state machine of a node can restore this snapshot.
    pub(super) fn on_snapshot_checked(&self, node: NodeId, last: LogId) {
        if let Some(node) = self.state().nodes.get_mut(slot_of(node)) {
            node.snapshots.on_checked(last);
        }
    }

    /// A node sends a part of this snapshot.
    pub(super) fn on_chunk(&self, from: NodeId, last: LogId) {
        if let Some(node) = self.state().nodes.get(slot_of(from)) {
            node.snapshots.on_chunk(from, last, &self.shared);
        }
    }

    /// These changes are on the disk of a node.
    pub(super) fn on_durable(&self, node: NodeId, changes: &[Persist]) {
        let now = self.now();
        let state = &mut *self.state();
        let record = state.recorder.last();
        for change in changes {
            state.checker.on_durable(slot_of(node), change, record);
        }
        self.report(now, state);
    }

    /// A node has lost its disks. Another one takes its place.
    pub(super) fn on_wiped(&self, node: NodeId, incarnation: Incarnation) {
        let (at, now) = (slot_of(node), self.now());
        let state = &mut *self.state();
        state.record(now, at, RecordKind::Wiped { incarnation }, None);
        state.checker.on_wiped(at, incarnation, false);
    }

    pub(super) fn on_crashed(&self, node: NodeId) {
        self.on_liveness(node, Liveness::Down, RecordKind::Crashed { lost: 0, kept: 0 });
    }

    /// A process has ended, or gets no processor time for a while.
    pub(super) fn on_liveness(&self, node: NodeId, liveness: Liveness, kind: RecordKind) {
        let (at, now) = (slot_of(node), self.now());
        let state = &mut *self.state();
        if let Some(known) = state.nodes.get_mut(at).and_then(|node| node.state.as_mut()) {
            known.liveness = liveness;
        }
        state.record(now, at, kind, None);
    }

    /// Something happened at a node.
    pub(super) fn record(&self, node: NodeId, kind: RecordKind) {
        self.state().record(self.now(), slot_of(node), kind, None);
    }

    /// A client sends a request to a node. Returns its number in the trace.
    pub(super) fn on_request(&self, node: NodeId, text: impl FnOnce() -> String) -> u64 {
        let (at, now) = (slot_of(node), self.now());
        let state = &mut *self.state();
        state.requests += 1;
        let command = state.requests;
        if state.recorder.is_enabled() {
            let kind = RecordKind::CommandStarted { command, text: text() };
            let record = state.record(now, at, kind, None);
            if let Some(node) = state.nodes.get_mut(at) {
                node.request = Some(record);
            }
        }
        command
    }

    /// A client knows the outcome of a request.
    pub(super) fn on_response(
        &self,
        node: NodeId,
        command: u64,
        outcome: impl FnOnce() -> CommandOutcome,
    ) {
        let now = self.now();
        let state = &mut *self.state();
        if state.recorder.is_enabled() {
            let kind = RecordKind::CommandDone { command, outcome: outcome() };
            state.record(now, slot_of(node), kind, None);
        }
    }

    /// An operator requires this version of the membership, which it has read.
    pub(super) fn on_membership_read(&self, version: LogIndex, membership: Arc<Membership>) {
        self.state().memberships.on_read(version, membership);
    }

    /// The network loses a message.
    pub(super) fn on_lost(&self, message: &Message, why: Loss) {
        let now = self.now();
        let state = &mut *self.state();
        if state.recorder.is_enabled()
            && let Some((view, cause)) = state.wire.on_lost(message)
        {
            let new = NewRecord {
                node: Some(message.from),
                kind: RecordKind::MessageLost { why },
                cause: Some(cause),
                message: Some(view),
                state: state.state_of(slot_of(message.from)),
            };
            state.recorder.push(now, new);
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(u64::try_from(self.shared.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    fn report(&self, now: Timestamp, state: &mut State) {
        // The checker takes a log that begins after a first state for one that has lost an entry.
        let has_empty_start = || !self.shared.records(|all| all.has_first_state);
        if let Some(violation) = state.checker.violation().filter(|_| has_empty_start()) {
            let observed = format!("{}; {}", violation.earlier.text, violation.later.text);
            self.shared.violate(violation.rule.name(), &observed);
            let cause = violation.later.record;
            state.record_violation(now, &self.shared, Some(cause));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
