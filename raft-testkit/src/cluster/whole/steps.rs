//! Checks and records the steps of whole nodes.

use raft_core::ports::{LogStore, StateMachine};
use raft_core::{Effect, Input, Node, Persist, RequestId, Response};

use crate::cluster::sim_cluster::Cluster;
use crate::core_records::input_kind;
use crate::trace::record::{CommandOutcome, RecordKind};

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// A core has handled an input. Its driver executes the effects.
    pub(super) fn on_stepped(&mut self, at: usize, step: (Input, Vec<Effect>, Node)) {
        let (input, effects, core) = step;
        self.events += 1;
        // Requests begin in the state before the step.
        let request = self.on_request_taken(at, &input);
        let node = &mut self.nodes[at];
        node.status = core.status();
        node.core = Some(core);
        let record = request.unwrap_or_else(|| self.record_input(at, &input));
        self.process_mut(at).last_step = Some(record);
        let mut applying = std::mem::take(&mut self.process_mut(at).applying);
        applying.on_input(&mut self.feed(at), &input, record);
        self.process_mut(at).applying = applying;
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

    /// The id under which the checker knows a request of a core.
    pub(super) fn checked_id(&self, at: usize, id: RequestId) -> RequestId {
        self.process(at).applying.checked_id(id)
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
            if let Some((record, restored)) = process.applying.last_up_to(*index) {
                cause = Some(record);
                kind = restored.map(|last| RecordKind::SnapshotRestored { last }).or(kind);
            }
        } else if let Input::Persisted(persist) = input {
            cause = self.nodes[at].on_reported(*persist);
        } else if let Input::EntriesFetched(_) = input {
            cause = self.nodes[at].fetches.pop_front().map(|(_, record)| record);
        }
        match kind {
            Some(kind) => self.record_at(at, kind, cause),
            None => self.last_step(at),
        }
    }

    fn observe_effect(&mut self, at: usize, effect: Effect, record: u64) {
        let cause = self.feed(at).on_effect(&effect, record);
        self.process_mut(at).applying.on_effect(&effect, record);
        if let Effect::Persist(change) = effect {
            self.nodes[at].persists.push_back((change, cause));
        } else if let Effect::FetchEntries(request) = effect {
            self.nodes[at].fetches.push_back((request, record));
        } else if let Effect::Respond(response) = effect {
            self.observe_response(at, response, record);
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
