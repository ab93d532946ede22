//! Passes the inputs and effects of a step to the checker and to the trace.

use raft_core::{
    Effect, Event, Input, LogId, LogIndex, Message, NodeId, Outcome, RoleKind, SnapshotTaken,
    Timestamp,
};

use super::membership_records::MembershipRecords;
use super::observed_node::{Applying, Observed};
use super::shared::Shared;
use super::wire_records::{Handled, WireRecords};
use crate::check::Checker;
use crate::core_records::{cause_text, event_kind, input_kind, persist_kind};
use crate::network::slot_of;
use crate::recorder::{NewRecord, Recorder};
use crate::trace::record::{NodeState, RecordKind, Role};

/// What an observer knows.
pub(super) struct State {
    pub(super) checker: Checker,
    pub(super) recorder: Recorder,
    pub(super) wire: WireRecords,
    pub(super) memberships: MembershipRecords,
    pub(super) nodes: Vec<Observed>,
    /// The number of requests of clients.
    pub(super) requests: u64,
}

impl State {
    pub(super) fn state_of(&self, at: usize) -> Option<NodeState> {
        self.nodes.get(at).and_then(|node| node.state.clone())
    }

    pub(super) fn record(
        &mut self,
        now: Timestamp,
        at: usize,
        kind: RecordKind,
        cause: Option<u64>,
    ) -> u64 {
        if !self.recorder.is_enabled() {
            return self.recorder.skip();
        }
        let state = self.state_of(at);
        let node = state.is_some().then(|| NodeId(at as u64 + 1));
        self.recorder.push(now, NewRecord { node, kind, cause, message: None, state })
    }

    pub(super) fn record_violation(&mut self, now: Timestamp, shared: &Shared, cause: Option<u64>) {
        if self.recorder.is_enabled()
            && !self.recorder.has_violation()
            && let Some(violation) = shared.violation()
        {
            let (rule, text) = violation.split_once(": ").unwrap_or((&violation, ""));
            let kind = RecordKind::Violation { rule: rule.to_owned(), text: text.to_owned() };
            let new = NewRecord { node: None, kind, cause, message: None, state: None };
            self.recorder.push(now, new);
        }
    }

    pub(super) fn record_input(&mut self, now: Timestamp, at: usize, input: &Input) -> u64 {
        if !self.recorder.is_enabled() {
            return self.recorder.skip();
        }
        let Input::Message(message) = input else {
            return match input_kind(input) {
                Some(kind) => self.record(now, at, kind, None),
                // The clients have recorded their requests.
                None => self
                    .nodes
                    .get(at)
                    .and_then(|node| node.request)
                    .unwrap_or_else(|| self.recorder.last()),
            };
        };
        let Handled { view, cause, duplicate_of } = self.wire.on_handled(message);
        let mut cause = cause;
        if let Some(of) = duplicate_of {
            let new = NewRecord {
                node: Some(message.from),
                kind: RecordKind::MessageDuplicated { of },
                cause,
                message: Some(view.clone()),
                state: self.state_of(slot_of(message.from)),
            };
            cause = Some(self.recorder.push(now, new));
        }
        let new = NewRecord {
            node: Some(message.to),
            kind: RecordKind::MessageHandled,
            cause,
            message: Some(view),
            state: self.state_of(at),
        };
        self.recorder.push(now, new)
    }

    /// What an input reports: messages and reads that arrive, and how far the disks and the state machine of
    /// the node are.
    pub(super) fn on_input(&mut self, at: usize, input: &Input, record: u64) {
        if let Input::Message(message) = input {
            self.checker.on_received(message);
        } else if let Input::Read { requests, consistency } = input {
            for &request in requests {
                self.checker.on_read_begun(at, request, *consistency);
            }
        } else if let Input::Applied(last) = input {
            self.on_applied(at, *last, record);
        } else if let Input::ApplyFailed(failure) = input {
            self.on_applied(at, failure.index.previous(), record);
            // The core requests the failed entry and those after it again, unless a snapshot replaces them.
            if let Some(node) = self.nodes.get_mut(at) {
                let is_restore = |next: &Applying| matches!(next, Applying::Restore(_));
                let kept = node.applying.iter().position(is_restore);
                node.applying.drain(..kept.unwrap_or(node.applying.len()));
            }
        } else if let Input::DurablyApplied(index)
        | Input::SnapshotTaken(SnapshotTaken::Durable { last: LogId { index, .. } }) =
            input
        {
            self.checker.on_durably_applied(at, *index);
        }
    }

    /// The state machine of a node has applied everything up to this index.
    fn on_applied(&mut self, at: usize, last: LogIndex, record: u64) {
        let Some(node) = self.nodes.get_mut(at) else { return };
        if std::mem::take(&mut node.is_starting) && node.applying.is_empty() {
            return self.checker.on_applied_before(at, last);
        }
        let done = node.applying.partition_point(|next| next.index() <= last);
        for next in node.applying.drain(..done).collect::<Vec<_>>() {
            match next {
                Applying::Entry(entry) => self.checker.on_apply(at, &entry, record),
                Applying::Restore(last) => self.checker.on_restore(at, last, record),
            }
        }
    }

    pub(super) fn on_effect(
        &mut self,
        now: Timestamp,
        at: usize,
        effect: &Effect,
        role: &mut Role,
        record: u64,
    ) {
        match effect {
            Effect::Persist(change) if self.recorder.is_enabled() => {
                self.record(now, at, persist_kind(change), Some(record));
            }
            Effect::Send(message) | Effect::SendUrgent(message) | Effect::SendSnapshot(message) => {
                self.checker.on_send(message, record);
                self.record_sent(now, at, message, record);
            }
            Effect::Apply(batch) => {
                let entries = batch.entries().iter().cloned().map(Applying::Entry);
                if let Some(node) = self.nodes.get_mut(at) {
                    node.applying.extend(entries);
                }
            }
            Effect::RestoreSnapshot(last) => {
                if let Some(node) = self.nodes.get_mut(at) {
                    node.applying.push_back(Applying::Restore(*last));
                }
            }
            Effect::Compact(up_to) => {
                self.checker.on_compact(at, up_to.index, record);
                self.record(now, at, RecordKind::Compacted { base: *up_to }, Some(record));
            }
            Effect::Event(event) => self.on_event(now, at, event, role, record),
            Effect::Halt(reason) => {
                self.record(
                    now,
                    at,
                    RecordKind::Halted { reason: reason.to_string() },
                    Some(record),
                );
            }
            Effect::Respond(response) => {
                if let Outcome::ReadReady { read_index } = response.outcome {
                    self.checker.on_read_served(at, response.id, read_index, record);
                }
                self.checker.on_read_ended(at, response.id);
            }
            Effect::Persist(_) | Effect::FetchEntries(_) | Effect::TakeSnapshot => {}
        }
    }

    fn on_event(&mut self, now: Timestamp, at: usize, event: &Event, role: &mut Role, record: u64) {
        let kind = if let Event::RoleChanged { role: new, cause, .. } = event {
            if *new == RoleKind::Leader {
                self.checker.on_elected(at, record);
            }
            let from = std::mem::replace(role, (*new).into());
            Some(RecordKind::RoleChanged { from, to: *role, why: cause_text(*cause).to_owned() })
        } else {
            event_kind(event.clone())
        };
        if let Some(kind) = kind {
            self.record(now, at, kind, Some(record));
        }
    }

    fn record_sent(&mut self, now: Timestamp, at: usize, message: &Message, record: u64) {
        if self.recorder.is_enabled() {
            let new = NewRecord {
                node: Some(message.from),
                kind: RecordKind::MessageSent,
                cause: Some(record),
                message: Some(self.wire.view(message)),
                state: self.state_of(at),
            };
            let sent = self.recorder.push(now, new);
            self.wire.on_sent(message, sent);
        }
    }
}
