//! Passes the steps of a core to the checker and to the trace, whatever its host is.

use raft_core::{Effect, Event, Persist, RoleKind, Status, Timestamp};

use crate::check::Checker;
use crate::core_records::{cause_text, event_kind, persist_kind};
use crate::model::NotPossible;
use crate::recorder::{NewRecord, Recorder};
use crate::trace::record::{Liveness, MessageView, NodeState, RecordKind, Side};

/// One node after a step, with the checker and the trace of its cluster.
pub(crate) struct Feed<'a> {
    pub(crate) checker: &'a mut Checker,
    pub(crate) recorder: &'a mut Recorder,
    pub(crate) now: Timestamp,
    /// The position of the node.
    pub(crate) at: usize,
    pub(crate) status: &'a Status,
    pub(crate) liveness: &'a mut Liveness,
    pub(crate) side: Side,
    /// The role in the last record of the node.
    pub(crate) recorded_role: &'a mut RoleKind,
}

impl Feed<'_> {
    /// Records an event with the state of the node. Returns the number of the record.
    pub(crate) fn record(
        &mut self,
        kind: RecordKind,
        cause: Option<u64>,
        message: Option<MessageView>,
    ) -> u64 {
        self.record_in_role(self.status.role, kind, cause, message)
    }

    /// Checks the state after a step. Returns why the model does not permit the step: the caller reports that after
    /// the effects, because the other rules name the contradiction.
    pub(crate) fn check_step(
        &mut self,
        effects: &[Effect],
        record: u64,
    ) -> Result<(), NotPossible> {
        self.checker.check_witnesses(self.at, effects, self.status, record);
        let explained = self.checker.explain_step(self.at, effects, self.status);
        // The checker needs the log before the messages and the commit index that depend on it.
        for effect in effects {
            if let Effect::Persist(change) = effect {
                self.checker.on_persist(self.at, change, self.status.commit_index, record);
            }
        }
        self.checker.observe(self.at, self.status, record);
        self.checker.check_notified(self.at, effects, self.status, record);
        explained
    }

    /// Checks and records an effect of the step with this record. Returns the record that causes the work for it.
    pub(crate) fn on_effect(&mut self, effect: &Effect, record: u64) -> u64 {
        match effect {
            Effect::Persist(change) => return self.on_persist(change, record),
            Effect::Send(message) | Effect::SendUrgent(message) | Effect::SendSnapshot(message) => {
                self.checker.on_send(message, record);
            }
            Effect::Compact(base) => {
                self.checker.on_compact(self.at, base.index, record);
                self.record(RecordKind::Compacted { base: *base }, Some(record), None);
            }
            Effect::Event(event) => self.on_event(event, record),
            Effect::Halt(reason) => {
                *self.liveness = Liveness::Halted;
                self.record(RecordKind::Halted { reason: reason.to_string() }, Some(record), None);
            }
            Effect::FetchEntries(_)
            | Effect::Apply(_)
            | Effect::TakeSnapshot
            | Effect::RestoreSnapshot(_)
            | Effect::Respond(_) => {}
        }
        record
    }

    fn on_persist(&mut self, change: &Persist, record: u64) -> u64 {
        if !self.recorder.is_enabled() {
            return self.recorder.skip();
        }
        self.record(persist_kind(change), Some(record), None)
    }

    fn on_event(&mut self, event: &Event, record: u64) {
        if let Event::RoleChanged { role, cause, .. } = *event {
            if role == RoleKind::Leader {
                self.checker.on_elected(self.at, record);
            }
            let (from, why) = (std::mem::replace(self.recorded_role, role), cause_text(cause));
            let kind =
                RecordKind::RoleChanged { from: from.into(), to: role.into(), why: why.into() };
            self.record_in_role(role, kind, Some(record), None);
        } else if let Some(kind) = event_kind(event.clone()) {
            self.record(kind, Some(record), None);
        }
    }

    fn record_in_role(
        &mut self,
        role: RoleKind,
        kind: RecordKind,
        cause: Option<u64>,
        message: Option<MessageView>,
    ) -> u64 {
        if !self.recorder.is_enabled() {
            return self.recorder.skip();
        }
        let state = Some(NodeState::of(self.status, role.into(), *self.liveness, self.side));
        let node = Some(self.status.node);
        self.recorder.push(self.now, NewRecord { node, kind, cause, message, state })
    }
}
