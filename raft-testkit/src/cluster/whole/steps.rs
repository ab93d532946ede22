//! Checks and records the steps of whole nodes.

use raft_core::ports::{LogStore, StateMachine};
use raft_core::{Effect, Input, LogId, LogIndex, Persist, RequestId, Response, SnapshotTaken};

use crate::cluster::sim_cluster::Cluster;
use crate::core_records::input_kind;
use crate::trace::record::{CommandOutcome, RecordKind};
use crate::whole_node::{Applying, Step};

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// A core has handled an input. Its driver executes the effects.
    pub(super) fn on_stepped(&mut self, at: usize, step: Step) {
        let Step { input, effects, core } = step;
        self.events += 1;
        // Requests begin in the state before the step.
        let request = self.on_request_taken(at, &input);
        let node = &mut self.nodes[at];
        node.status = core.status();
        node.core = Some(core);
        let record = request.unwrap_or_else(|| self.record_input(at, &input));
        self.process_mut(at).last_step = Some(record);
        self.on_progress(at, &input, record);
        let explained = self.check_step(at, &effects, record);
        for effect in effects {
            self.observe_effect(at, effect, record);
        }
        self.checker.check_explained(at, explained, record);
    }

    /// The log store has made these changes durable.
    pub(super) fn on_persisted(&mut self, at: usize, changes: Vec<Persist>) {
        for change in changes {
            let waiting = &mut self.nodes[at].persists;
            let place = waiting.iter().position(|(waiting, _)| waiting.id == change.id);
            let started = place.and_then(|place| waiting.remove(place));
            let record = started.map_or_else(|| self.last_step(at), |(_, record)| record);
            self.nodes[at].unreported = Some((change.id, record));
            self.checker.on_durable(at, &change, record);
        }
    }

    /// The record of the node's last step.
    pub(super) fn last_step(&self, at: usize) -> u64 {
        self.process(at).last_step.unwrap_or_else(|| self.recorder.last())
    }

    /// The id under which the checker knows a request of a core: each process counts its own from 1.
    pub(super) fn checked_id(&self, at: usize, id: RequestId) -> RequestId {
        let node = &self.nodes[at];
        RequestId((node.id.get() * 10_000 + node.starts) * 1_000_000_000 + id.get())
    }

    fn record_input(&mut self, at: usize, input: &Input) -> u64 {
        let process = self.process_mut(at);
        if let Some((_, action)) = process.action.take_if(|(requested, _)| requested == input) {
            return self.record_at(at, RecordKind::TestAction { action }, None);
        }
        let mut kind = input_kind(input);
        let mut cause = None;
        if let Input::Message(message) = input {
            if let Some(in_flight) = process.arriving.take_if(|next| next.message == *message) {
                self.checker.on_received(in_flight.as_sent());
                let view = self.view_of(&in_flight);
                return self.record_with(at, RecordKind::MessageHandled, in_flight.cause, view);
            }
            self.checker.on_received(message);
        } else if let Input::Applied(index) = input {
            let done = process.applying.iter().take_while(|(work, _)| work.index() <= *index);
            if let Some((work, record)) = done.last() {
                cause = Some(*record);
                if let Applying::Restore(last) = *work {
                    kind = Some(RecordKind::SnapshotRestored { last });
                }
            }
        } else if let Input::Persisted(_) = input {
            cause = self.nodes[at].unreported.take().map(|(_, record)| record);
        } else if let Input::EntriesFetched(_) = input {
            cause = self.nodes[at].fetches.pop_front().map(|(_, record)| record);
        }
        match kind {
            Some(kind) => self.record_at(at, kind, cause),
            None => self.last_step(at),
        }
    }

    /// What an input reports about the state machine.
    fn on_progress(&mut self, at: usize, input: &Input, record: u64) {
        if let Input::Applied(last) = input {
            self.on_applied_up_to(at, *last, record);
        } else if let Input::ApplyFailed(failure) = input {
            self.on_applied_up_to(at, failure.index.previous(), record);
            // The core requests the failed entry and those after it again, unless a snapshot replaces them.
            let applying = &mut self.process_mut(at).applying;
            let kept = applying.iter().position(|(work, _)| matches!(work, Applying::Restore(_)));
            applying.drain(..kept.unwrap_or(applying.len()));
        } else if let Input::DurablyApplied(index)
        | Input::SnapshotTaken(SnapshotTaken::Durable { last: LogId { index, .. } }) =
            input
        {
            self.checker.on_durably_applied(at, *index);
        }
    }

    fn on_applied_up_to(&mut self, at: usize, last: LogIndex, record: u64) {
        let process = self.process_mut(at);
        if std::mem::take(&mut process.is_starting) && process.applying.is_empty() {
            return self.checker.on_applied_before(at, last);
        }
        let done = process.applying.partition_point(|(work, _)| work.index() <= last);
        for (work, _) in process.applying.drain(..done).collect::<Vec<_>>() {
            match work {
                Applying::Entry(entry, request) => {
                    self.checker.on_apply(at, &entry, record);
                    if let Some(request) = request {
                        self.checker.on_acknowledged(at, &entry, record);
                        self.checker.on_proposal_applied(
                            self.checked_id(at, request),
                            &entry,
                            record,
                        );
                    }
                }
                Applying::Restore(last) => self.checker.on_restore(at, last, record),
            }
        }
    }

    fn observe_effect(&mut self, at: usize, effect: Effect, record: u64) {
        match effect {
            Effect::Persist(change) => self.start_persist(at, change, record),
            Effect::Send(message) | Effect::SendUrgent(message) | Effect::SendSnapshot(message) => {
                self.checker.on_send(&message, record);
            }
            Effect::FetchEntries(request) => self.nodes[at].fetches.push_back((request, record)),
            Effect::Apply(batch) => {
                let work =
                    batch.iter().map(|next| Applying::Entry(next.entry.clone(), next.request));
                self.process_mut(at).applying.extend(work.map(|work| (work, record)));
            }
            Effect::RestoreSnapshot(last) => {
                self.process_mut(at).applying.push_back((Applying::Restore(last), record));
            }
            Effect::Compact(base) => {
                self.checker.on_compact(at, base.index, record);
                self.record_at(at, RecordKind::Compacted { base }, Some(record));
            }
            Effect::TakeSnapshot => {}
            Effect::Respond(response) => self.observe_response(at, response, record),
            Effect::Event(event) => self.on_event(at, event, record),
            Effect::Halt(reason) => self.on_halt(at, &reason, record),
        }
    }

    /// Checks a response of the core. The outcome of a request is what the handle returns.
    fn observe_response(&mut self, at: usize, response: Response, record: u64) {
        let (floor, number) = self.process_mut(at).reads.remove(&response.id).unzip();
        let checked = Response { id: self.checked_id(at, response.id), ..response };
        let outcome = self.check_response(at, checked, floor, record);
        if let CommandOutcome::LocalReadReady { .. } = outcome {
            self.process_mut(at).local_reads.extend(number.flatten());
        }
    }
}
