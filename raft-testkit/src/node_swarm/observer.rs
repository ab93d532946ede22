//! Checks the rules of Raft at every step of whole nodes, and records their traces.
//!
//! The nodes report what their cores do, and the simulated disks what is durable. So the rules that
//! [`Cluster`](crate::Cluster) checks hold for a node with its queues, its threads and its log writer, too:
//! a host that reports a write too early violates one at the next message.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::{
    Effect, Incarnation, Input, LogId, LogIndex, Membership, Message, Node, NodeId, Outcome,
    Persist, RoleKind, Status,
};

use super::membership_records::MembershipRecords;
use super::promotion_records::PromotionRecords;
use super::restore_records::RestoreRecords;
use super::shared::Shared;
use super::snapshot_records::SnapshotRecords;
use super::wire_records::{Handled, WireRecords};
use crate::check::Checker;
use crate::core_records::input_kind;
use crate::feed::Feed;
use crate::network::slot_of;
use crate::recorder::{NewRecord, Recorder};
use crate::simulation::Applying;
use crate::trace::record::{CommandOutcome, Liveness, Loss, MessageView, RecordKind, Side, Trace};

/// Observes the nodes of a run.
pub(super) struct Observer {
    shared: Arc<Shared>,
    state: Mutex<State>,
    recordings: Mutex<Vec<u8>>,
}

struct State {
    checker: Checker,
    recorder: Recorder,
    wire: WireRecords,
    memberships: MembershipRecords,
    /// `None` before the first process of a node starts.
    nodes: Vec<Option<Observed>>,
    /// The number of requests of clients.
    requests: u64,
}

/// The latest process of a node, between two steps.
struct Observed {
    status: Status,
    liveness: Liveness,
    recorded_role: RoleKind,
    applying: Applying,
    /// The record of the last request of a client.
    request: Option<u64>,
    snapshots: SnapshotRecords,
    restores: RestoreRecords,
    promotions: PromotionRecords,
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
            nodes: (0..size).map(|_| None).collect(),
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
        self.record_violation(state, None);
        state.recorder.trace()
    }

    /// The core of a process was created from what is on its disk.
    pub(super) fn core_started(&self, core: &Node) {
        let (status, state) = (core.status(), &mut *self.state());
        let at = slot_of(status.node);
        let Some(node) = state.nodes.get_mut(at) else { return };
        let kind = if node.is_some() { RecordKind::Restarted } else { RecordKind::Started };
        let started = node.insert(Observed {
            status: status.clone(),
            liveness: Liveness::Up,
            recorded_role: status.role,
            applying: Applying::default(),
            request: None,
            snapshots: SnapshotRecords::default(),
            restores: RestoreRecords::default(),
            promotions: PromotionRecords::default(),
        });
        started.applying.is_starting = true;
        let record = self.push(state, status.node, kind, None, None);
        state.checker.on_crash(at);
        state.checker.on_restart(at, &status, status.applied_index, record);
        state.memberships.on_start(&status);
        self.report(state);
    }

    /// A core has handled an input, at this reading of its clock.
    pub(super) fn core_stepped(
        &self,
        clock: Duration,
        input: &Input,
        effects: &[Effect],
        core: &Node,
    ) {
        let (status, state) = (core.status(), &mut *self.state());
        let (id, mut contradiction) = (status.node, None);
        let Some(node) = state.node(id) else { return };
        node.snapshots.on_step(effects, &status, &self.shared);
        node.restores.on_step(clock, effects, core, &self.shared);
        node.promotions.on_step(clock, input, effects, &status, &self.shared);
        if delays_command(input, effects) && node.applying.restores() {
            let observed = format!("node {id} accepts one");
            self.shared.violate("nodes that restore a snapshot refuse commands", &observed);
        }
        self.shared.count(|count| {
            contradiction = state.memberships.on_step(input, effects, &status, &mut count.inputs);
        });
        let Some(node) = state.node(id) else { return };
        (node.status, node.liveness) = (status, Liveness::Up);
        let record = self.record_input(state, id, input);
        self.check_step(state, id, input, effects, record);
        self.report(state);
        if let Some(observed) = contradiction {
            self.shared.violate("changes are made to the membership that was read", &observed);
        }
    }

    /// The state machine of a node can restore this snapshot.
    pub(super) fn on_snapshot_checked(&self, node: NodeId, last: LogId) {
        if let Some(node) = self.state().node(node) {
            node.snapshots.on_checked(last);
        }
    }

    /// A node sends a part of this snapshot.
    pub(super) fn on_chunk(&self, from: NodeId, last: LogId) {
        if let Some(node) = self.state().node(from) {
            node.snapshots.on_chunk(from, last, &self.shared);
        }
    }

    /// These changes are on the disk of a node.
    pub(super) fn on_durable(&self, node: NodeId, changes: &[Persist]) {
        let state = &mut *self.state();
        let record = state.recorder.last();
        for change in changes {
            state.checker.on_durable(slot_of(node), change, record);
        }
        self.report(state);
    }

    /// A node has lost its disks. Another one takes its place.
    pub(super) fn on_wiped(&self, node: NodeId, incarnation: Incarnation) {
        self.record(node, RecordKind::Wiped { incarnation });
        self.state().checker.on_wiped(slot_of(node), incarnation, false);
    }

    pub(super) fn on_crashed(&self, node: NodeId) {
        self.on_liveness(node, Liveness::Down, RecordKind::Crashed { lost: 0, kept: 0 });
    }

    /// A process has ended, or gets no processor time for a while.
    pub(super) fn on_liveness(&self, node: NodeId, liveness: Liveness, kind: RecordKind) {
        if let Some(node) = self.state().node(node) {
            node.liveness = liveness;
        }
        self.record(node, kind);
    }

    /// The disk of a node has little free space.
    pub(super) fn on_little_space(&self, node: NodeId, bytes: u64) {
        self.shared.records(|all| all.short_of_space.insert(node));
        self.record(
            node,
            RecordKind::TestAction { action: format!("disk has {bytes} free bytes") },
        );
    }

    /// Something happened at a node.
    pub(super) fn record(&self, node: NodeId, kind: RecordKind) {
        self.push(&mut self.state(), node, kind, None, None);
    }

    /// A client sends a request to a node. Returns its number in the trace.
    pub(super) fn on_request(&self, node: NodeId, text: impl FnOnce() -> String) -> u64 {
        let state = &mut *self.state();
        state.requests += 1;
        if state.recorder.is_enabled() {
            let kind = RecordKind::CommandStarted { command: state.requests, text: text() };
            let record = self.push(state, node, kind, None, None);
            state.node(node).into_iter().for_each(|node| node.request = Some(record));
        }
        state.requests
    }

    /// A client knows the outcome of a request.
    pub(super) fn on_response(
        &self,
        node: NodeId,
        command: u64,
        outcome: impl FnOnce() -> CommandOutcome,
    ) {
        if self.state().recorder.is_enabled() {
            self.record(node, RecordKind::CommandDone { command, outcome: outcome() });
        }
    }

    /// An operator requires this version of the membership, which it has read.
    pub(super) fn on_membership_read(&self, version: LogIndex, membership: Arc<Membership>) {
        self.state().memberships.on_read(version, membership);
    }

    /// The network loses a message.
    pub(super) fn on_lost(&self, message: &Message, why: Loss) {
        let state = &mut *self.state();
        if state.recorder.is_enabled()
            && let Some((view, cause)) = state.wire.on_lost(message)
        {
            self.push(
                state,
                message.from,
                RecordKind::MessageLost { why },
                Some(cause),
                Some(view),
            );
        }
    }

    fn record_input(&self, state: &mut State, node: NodeId, input: &Input) -> u64 {
        if !state.recorder.is_enabled() {
            return state.recorder.skip();
        }
        let Input::Message(message) = input else {
            return match input_kind(input) {
                Some(kind) => self.push(state, node, kind, None, None),
                // The clients have recorded their requests.
                None => state
                    .node(node)
                    .and_then(|it| it.request)
                    .unwrap_or_else(|| state.recorder.last()),
            };
        };
        let Handled { view, mut cause, duplicate_of } = state.wire.on_handled(message);
        if let Some(of) = duplicate_of {
            let kind = RecordKind::MessageDuplicated { of };
            cause = Some(self.push(state, message.from, kind, cause, Some(view.clone())));
        }
        self.push(state, node, RecordKind::MessageHandled, cause, Some(view))
    }

    /// The history of the clients covers what they see of reads, so only the model learns of them.
    fn check_step(
        &self,
        state: &mut State,
        node: NodeId,
        input: &Input,
        effects: &[Effect],
        record: u64,
    ) {
        let Some((mut feed, applying, wire)) = self.feed(state, node) else { return };
        let at = feed.at;
        if let Input::Message(message) = input {
            feed.checker.on_received(message);
        } else if let Input::Read { requests, consistency } = input {
            requests.iter().for_each(|&id| feed.checker.on_read_begun(at, id, *consistency));
        }
        applying.on_input(&mut feed, input, record);
        let explained = feed.check_step(effects, record);
        for effect in effects {
            feed.on_effect(effect, record);
            applying.on_effect(effect, record);
            if let Effect::Respond(response) = effect {
                if let Outcome::ReadReady { read_index } = response.outcome {
                    feed.checker.on_read_served(at, response.id, read_index, record);
                }
                feed.checker.on_read_ended(at, response.id);
            } else if let Effect::Send(sent) | Effect::SendUrgent(sent) | Effect::SendSnapshot(sent) =
                effect
                && feed.recorder.is_enabled()
            {
                let view = wire.view(sent);
                wire.on_sent(sent, feed.record(RecordKind::MessageSent, Some(record), Some(view)));
            }
        }
        feed.checker.check_explained(at, explained, record);
    }

    fn feed<'a>(
        &self,
        state: &'a mut State,
        node: NodeId,
    ) -> Option<(Feed<'a>, &'a mut Applying, &'a mut WireRecords)> {
        let (State { checker, recorder, wire, nodes, .. }, at) = (state, slot_of(node));
        let Observed { status, liveness, recorded_role, applying, .. } =
            nodes.get_mut(at)?.as_mut()?;
        let (now, side) = (self.shared.now(), Side::Majority);
        Some((
            Feed { checker, recorder, now, at, status, liveness, side, recorded_role },
            applying,
            wire,
        ))
    }

    /// Adds a record. It belongs to the node once that has started.
    fn push(
        &self,
        state: &mut State,
        node: NodeId,
        kind: RecordKind,
        cause: Option<u64>,
        message: Option<MessageView>,
    ) -> u64 {
        if let Some((mut feed, ..)) = self.feed(state, node) {
            return feed.record(kind, cause, message);
        }
        state
            .recorder
            .push(self.shared.now(), NewRecord { node: None, kind, cause, message, state: None })
    }

    fn report(&self, state: &mut State) {
        // The checker takes a log that begins after a first state for one that has lost an entry.
        let has_empty_start = || !self.shared.records(|all| all.has_first_state);
        if let Some(violation) = state.checker.violation().filter(|_| has_empty_start()) {
            let observed = format!("{}; {}", violation.earlier.text, violation.later.text);
            self.shared.violate(violation.rule.name(), &observed);
            let cause = violation.later.record;
            self.record_violation(state, Some(cause));
        }
    }

    fn record_violation(&self, state: &mut State, cause: Option<u64>) {
        if state.recorder.is_enabled()
            && !state.recorder.has_violation()
            && let Some(violation) = self.shared.violation()
        {
            let (rule, text) = violation.split_once(": ").unwrap_or((&violation, ""));
            let kind = RecordKind::Violation { rule: rule.to_owned(), text: text.to_owned() };
            let new = NewRecord { node: None, kind, cause, message: None, state: None };
            state.recorder.push(self.shared.now(), new);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn node(&mut self, node: NodeId) -> Option<&mut Observed> {
        self.nodes.get_mut(slot_of(node))?.as_mut()
    }
}

/// Whether a step leaves a command without a response.
fn delays_command(input: &Input, effects: &[Effect]) -> bool {
    let Input::Propose(proposals) = input else { return false };
    let has_response =
        |id| effects.iter().any(|effect| matches!(effect, Effect::Respond(to) if to.id == id));
    !proposals.iter().all(|proposal| has_response(proposal.id))
}
