//! Effects of the core, and the completion of work that is not controlled by the test.

use raft_core::ports::{ApplyError, LogStore, StateMachine};
use raft_core::{Effect, Event, Input};

use super::sim_cluster::Cluster;
use crate::model::NotPossible;
use crate::sim_node::{AppliedEntry, ApplyWork, Completion};
use crate::trace::record::RecordKind;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Queues the effects of one step.
    pub(super) fn dispatch_effects(&mut self, at: usize, effects: &mut Vec<Effect>, record: u64) {
        let explained = self.check_step(at, effects, record);
        for effect in effects.drain(..) {
            let cause = self.feed(at).on_effect(&effect, record);
            match effect {
                Effect::Persist(change) => self.nodes[at].persists.push_back((change, cause)),
                Effect::Send(message) | Effect::SendUrgent(message) => {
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
                Effect::Event(event) => self.count_event(&event),
                Effect::Halt(_) => {}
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
        if let Some(core) = &self.nodes[at].core {
            self.checker.on_recorded_step(core, effects, record);
        }
        self.observe_lease(at);
        let explained = self.feed(at).check_step(effects, record);
        let node = &self.nodes[at];
        self.checker.check_settings(at, &node.config, &node.status, record);
        explained
    }

    /// Notifies the checker when the lease of a node ends, in virtual time.
    pub(super) fn observe_lease(&mut self, at: usize) {
        let node = &self.nodes[at];
        let end = node.status.lease_end.map(|end| node.clock.when(end));
        self.checker.observe_lease(at, self.now, end);
    }

    fn count_event(&mut self, event: &Event) {
        if let Event::SnapshotInstalled { keeps_later_entries, .. } = *event {
            let counts = &mut self.snapshot_counts;
            counts.suffix_keeping_installs += u64::from(keeps_later_entries);
            counts.replacing_installs += u64::from(!keeps_later_entries);
        }
        self.snapshot_counts.discarded +=
            u64::from(matches!(event, Event::SnapshotDiscarded { .. }));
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
