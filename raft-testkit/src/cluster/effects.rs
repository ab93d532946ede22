//! Effects of the core, and the completion of work that is not controlled by the test.

use raft_core::ports::{ApplyError, LogStore, StateMachine};
use raft_core::{Effect, Event, HaltReason, Input, Persist, RoleCause, RoleKind};

use super::sim_cluster::Cluster;
use crate::core_records::{cause_text, event_kind, persist_kind};
use crate::model::NotPossible;
use crate::recorder::NewRecord;
use crate::sim_node::{AppliedEntry, ApplyWork, Completion};
use crate::trace::record::{Liveness, RecordKind};

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Queues the effects of one step.
    pub(super) fn dispatch_effects(&mut self, at: usize, effects: &mut Vec<Effect>, record: u64) {
        let explained = self.check_step(at, effects, record);
        for effect in effects.drain(..) {
            match effect {
                Effect::Persist(change) => self.start_persist(at, change, record),
                Effect::Send(message) | Effect::SendUrgent(message) => {
                    self.checker.on_send(&message, record);
                    self.network.emit(message, Some(record));
                }
                Effect::FetchEntries(request) => {
                    self.nodes[at].fetches.push_back((request, record));
                }
                Effect::Apply(batch) => {
                    self.nodes[at].applies.push_back((ApplyWork::Apply(batch), record));
                }
                Effect::Compact(_)
                | Effect::TakeSnapshot
                | Effect::SendSnapshot(_)
                | Effect::RestoreSnapshot(_) => self.dispatch_snapshot_effect(at, effect, record),
                Effect::Respond(response) => self.on_response(at, response, record),
                Effect::Event(event) => self.on_event(at, event, record),
                Effect::Halt(reason) => self.on_halt(at, &reason, record),
            }
        }
        // Last: the other rules name the contradiction.
        self.checker.check_explained(at, explained, record);
    }

    /// Checks the state after a step. Returns why the model does not permit the step.
    pub(super) fn check_step(
        &mut self,
        at: usize,
        effects: &[Effect],
        record: u64,
    ) -> Result<(), NotPossible> {
        let explained = self.checker.explain_step(at, effects, &self.nodes[at].status);
        // The checker needs the log before the messages and the commit index that depend on it.
        for effect in effects {
            if let Effect::Persist(change) = effect {
                let commit = self.nodes[at].status.commit_index;
                self.checker.on_persist(at, change, commit, record);
            }
        }
        if let Some(core) = &self.nodes[at].core {
            self.checker.on_recorded_step(core, effects, record);
        }
        self.observe_lease(at);
        self.checker.observe(at, &self.nodes[at].status, record);
        let node = &self.nodes[at];
        self.checker.check_settings(at, &node.config, &node.status, record);
        self.checker.check_notified(at, effects, &node.status, record);
        explained
    }

    /// Notifies the checker when the lease of a node ends, in virtual time.
    pub(super) fn observe_lease(&mut self, at: usize) {
        let node = &self.nodes[at];
        let end = node.status.lease_end.map(|end| node.clock.when(end));
        self.checker.observe_lease(at, self.now, end);
    }

    pub(super) fn start_persist(&mut self, at: usize, change: Persist, record: u64) {
        let started = if self.recorder.is_enabled() {
            self.record_at(at, persist_kind(&change), Some(record))
        } else {
            self.recorder.skip()
        };
        self.nodes[at].persists.push_back((change, started));
    }

    pub(super) fn on_event(&mut self, at: usize, event: Event, record: u64) {
        if let Event::RoleChanged { role, cause, .. } = event {
            return self.on_role_changed(at, role, cause, record);
        }
        if let Event::SnapshotInstalled { keeps_later_entries, .. } = event {
            let counts = &mut self.snapshot_counts;
            counts.suffix_keeping_installs += u64::from(keeps_later_entries);
            counts.replacing_installs += u64::from(!keeps_later_entries);
        }
        self.snapshot_counts.discarded +=
            u64::from(matches!(event, Event::SnapshotDiscarded { .. }));
        if let Some(kind) = event_kind(event) {
            self.record_at(at, kind, Some(record));
        }
    }

    fn on_role_changed(&mut self, at: usize, role: RoleKind, cause: RoleCause, record: u64) {
        let node = &mut self.nodes[at];
        let from = std::mem::replace(&mut node.recorded_role, role);
        if role == RoleKind::Leader {
            self.checker.on_elected(at, record);
        }
        let node = &self.nodes[at];
        if !self.recorder.is_enabled() {
            self.recorder.skip();
            return;
        }
        let state = Some(node.state(role));
        let kind = RecordKind::RoleChanged {
            from: from.into(),
            to: role.into(),
            why: cause_text(cause).to_owned(),
        };
        let new =
            NewRecord { node: Some(node.id), kind, cause: Some(record), message: None, state };
        self.recorder.push(self.now, new);
    }

    pub(super) fn on_halt(&mut self, at: usize, reason: &HaltReason, record: u64) {
        self.nodes[at].liveness = Liveness::Halted;
        let reason = reason.to_string();
        self.record_at(at, RecordKind::Halted { reason }, Some(record));
    }

    /// Completes the work that is not controlled by the test, until none is left.
    pub(crate) fn settle(&mut self, at: usize) {
        #[cfg(feature = "nodes")]
        if self.is_whole() {
            return self.settle_whole();
        }
        while self.checker.violation().is_none() {
            let node = &self.nodes[at];
            let disk_at_once = node.disk_completion == Completion::Immediate && node.core.is_some();
            let reads_at_once = disk_at_once || node.write_time.is_some() && node.is_up();
            if disk_at_once && (!node.persists.is_empty() || node.unreported.is_some()) {
                let waiting = node.persists.len();
                self.write_persists_at(at, waiting);
                self.report_persisted_at(at);
            } else if reads_at_once && !node.fetches.is_empty() {
                self.complete_fetch_at(at);
            } else if node.apply_completion == Completion::Immediate
                && node.is_up()
                && !node.applies.is_empty()
            {
                self.apply_batch(at);
            } else if node.is_up() && !node.transfer_reports.is_empty() {
                self.report_transfer(at);
            } else if node.capture_completion == Completion::Immediate
                && node.is_up()
                && !node.captures.is_empty()
            {
                self.complete_capture(at);
            } else {
                self.start_slow_write(at);
                return;
            }
        }
    }

    /// Completes the oldest request for entries of the store.
    pub(super) fn complete_fetch_at(&mut self, at: usize) {
        let Some((fetched, record)) = self.nodes[at].fetch() else { return };
        let kind =
            RecordKind::EntriesFetched { from: fetched.from, count: fetched.entries.len() as u64 };
        self.step(at, Input::EntriesFetched(fetched), kind, Some(record));
    }

    /// Stops a node whose state machine failed in a way that does not mark the log.
    pub(super) fn stop_applying(&mut self, at: usize, error: &ApplyError, record: u64) {
        self.nodes[at].halt();
        let reason = error.to_string();
        let record = self.record_at(at, RecordKind::Halted { reason }, Some(record));
        self.on_node_stopped(at, record);
    }

    /// Applies the oldest batch and reports the result to the node.
    pub(super) fn apply_batch(&mut self, at: usize) {
        let Some((work, record)) = self.nodes[at].applies.pop_front() else { return };
        let batch = match work {
            ApplyWork::Apply(batch) => batch,
            ApplyWork::Restore(last) => return self.restore_snapshot(at, last, record),
        };
        let result = match self.nodes[at].apply(&batch) {
            Ok(result) => result,
            Err(error) => return self.stop_applying(at, &error, record),
        };
        for applied in &result.done {
            self.checker.on_apply(at, &applied.entry, record);
            if let Some(output) = &applied.output {
                self.checker.on_output(at, applied.entry.index(), output, record);
            }
        }
        let last = result.done.last().map(|applied| applied.entry.index());
        let done = if let Some((failure, request)) = result.failure {
            let reason = failure.reason.clone();
            let kind = RecordKind::ApplyFailed { index: failure.index, reason: reason.clone() };
            let done = self.step(at, Input::ApplyFailed(failure), kind, Some(record));
            if let Some(request) = request {
                self.on_apply_failed(at, request, reason, done);
            }
            done
        } else {
            let Some(last) = last else { return };
            self.step(at, Input::Applied(last), RecordKind::Applied { index: last }, Some(record))
        };
        self.report_durably_applied(at, done);
        for AppliedEntry { entry, request, output } in result.done {
            if let Some(request) = request {
                self.checker.on_acknowledged(at, &entry, done);
                self.checker.on_proposal_applied(request, &entry, done);
                self.on_applied(at, request, output.unwrap_or_default(), done);
            }
        }
        self.panic_if_violated();
    }
}
