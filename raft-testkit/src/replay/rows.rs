//! Replays the tracks again, and makes a row of each selected event.

use std::ops::ControlFlow;

use raft_core::recording::{CallKind, Cause};
use raft_core::{Effect, Event, Input, Message, NodeId, PersistId, RoleKind};

use super::repeat::{Repeated, repeat};
use super::selection::Selection;
use super::track::{Fate, PassageKind, Place, Track, fate};
use super::track_builder::sent_message;
use super::words::{counted, span};
use crate::core_records::{cause_text, event_kind, input_kind, persist_kind};
use crate::trace::describe;
use crate::trace::record::{Liveness, Loss, MessageView, NodeState, RecordKind, Side};

/// A record without its number.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) time: u64,
    pub(super) node: NodeId,
    pub(super) kind: RecordKind,
    /// What other rows name it by, and the row that has caused it.
    pub(super) name: Option<Name>,
    pub(super) cause: Option<Name>,
    /// With the name of its sending.
    pub(super) message: Option<(Name, MessageView)>,
    /// `None` if it is that of the last row of the node.
    pub(super) state: Option<NodeState>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Name {
    Step(Place),
    Sending(Place),
    /// The sending of this received message, which is not recorded.
    Arrival(Place),
    Write(usize, PersistId),
}

/// The rows of one track.
struct TrackRows<'a> {
    tracks: &'a [Track],
    selection: &'a Selection,
    at: usize,
    rows: &'a mut Vec<Row>,
    /// How many messages it has sent and received so far.
    sent: usize,
    received: usize,
    role: RoleKind,
    /// The last shown step in which a message of a leader has arrived.
    last_contact: Option<Name>,
}

/// The rows of all nodes, in the order of their times.
pub(super) fn of(tracks: &[Track], selection: &Selection, nodes: &[NodeId]) -> Vec<Row> {
    let (times, mut rows) = (&selection.times, Vec::new());
    for &node in nodes {
        if !tracks.iter().any(|track| track.node == node && track.covers(times.start)) {
            rows.push(Row::new(times.start, node, observed("is not recorded at this time")));
        }
    }
    for (at, track) in tracks.iter().enumerate() {
        if track.began() >= times.end || track.end() < times.start {
            continue;
        }
        let steps =
            track.steps_before(times.start).saturating_sub(1)..track.steps_before(times.end);
        let role = RoleKind::Follower;
        let mut of_track = TrackRows {
            tracks,
            selection,
            at,
            rows: &mut rows,
            sent: 0,
            received: 0,
            role,
            last_contact: None,
        };
        repeat(&track.part, |repeated| {
            of_track.add(repeated, steps.start);
            if repeated.step + 1 < steps.end {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
    }
    rows.sort_by_key(|row| row.time);
    rows
}

impl Row {
    pub(super) const fn new(time: u64, node: NodeId, kind: RecordKind) -> Self {
        Self { time, node, kind, name: None, cause: None, message: None, state: None }
    }
}

impl TrackRows<'_> {
    fn add(&mut self, repeated: Repeated<'_>, first_step: usize) {
        let (track, step) = (&self.tracks[self.at], repeated.step);
        if step == first_step {
            let time = track.time(step).max(self.selection.times.start);
            self.push(repeated, Row::new(time, track.node, first_kind(track, repeated)));
        }
        let is_within = self.selection.times.contains(&track.time(step));
        let is_selected = is_within && self.selection.steps.contains(&(self.at, step));
        if let Some(Input::Message(message)) = repeated.input() {
            self.received += 1;
            if is_within {
                self.add_arrival(repeated, message, is_selected);
            }
        } else if is_selected {
            self.add_call(repeated);
        }
        // The messages come last, because their rows have the state after the step.
        for effect in repeated.effects.iter().filter(|_| is_selected) {
            self.add_effect(repeated, effect);
        }
        for message in repeated.effects.iter().filter_map(sent_message) {
            self.sent += 1;
            if is_within && self.selection.messages.contains(&(self.at, self.sent - 1)) {
                self.add_sending(repeated, message);
            }
        }
        self.role = repeated.node.role();
        if step + 1 == track.steps.len() && track.end() + 1 < self.selection.times.end {
            self.add_end(repeated);
        }
    }

    fn add_arrival(&mut self, repeated: Repeated<'_>, message: &Message, is_selected: bool) {
        let (track, place) = (&self.tracks[self.at], (self.at, self.received - 1));
        let arrival = track.received[place.1];
        if !is_selected && !arrival.other().is_some_and(|it| self.selection.messages.contains(&it))
        {
            return;
        }
        let is_within = |&(sender, at): &Place| {
            self.selection
                .times
                .contains(&self.tracks[sender].time(self.tracks[sender].sent[at].step))
        };
        let sending = arrival.other().filter(is_within).map_or(Name::Arrival(place), Name::Sending);
        let (time, view) =
            (track.time(repeated.step), Some((sending, MessageView::of(0, message))));
        if sending == Name::Arrival(place) {
            let row = Row::new(time, message.from, RecordKind::MessageSent);
            self.rows.push(Row { name: Some(sending), message: view.clone(), ..row });
        }
        let name = Some(Name::Step((self.at, repeated.step)));
        let row = Row::new(time, track.node, RecordKind::MessageHandled);
        self.push(repeated, Row { name, cause: Some(sending), message: view, ..row });
        if arrival.kind == PassageKind::OfLeader {
            self.last_contact = name;
        }
    }

    fn add_call(&mut self, repeated: Repeated<'_>) {
        let (track, step) = (&self.tracks[self.at], repeated.step);
        let slow = track.slow_writes.iter().find(|write| write.ended == Some(step));
        let (kind, cause) = match (repeated.call, repeated.input()) {
            (Some(CallKind::Resume), _) => (
                observed(format!(
                    "has not run for {}",
                    span(track.time(step) - track.time(step - 1))
                )),
                None,
            ),
            (Some(CallKind::Wake(_)), _) => (observed("wakes".to_owned()), None),
            (_, Some(Input::Persisted(id))) => {
                let took = slow.map(|it| span(track.time(step) - track.time(it.began)));
                let late = took.map(|took| observed(format!("write {id} is durable after {took}")));
                (
                    late.unwrap_or(RecordKind::PersistDone { persist: *id }),
                    Some(Name::Write(self.at, *id)),
                )
            }
            // The timer of a follower runs from its last contact.
            (_, Some(Input::Tick)) => (
                RecordKind::TimerFired,
                self.last_contact.filter(|_| self.role != RoleKind::Leader),
            ),
            (_, Some(input)) => (observed_input(input), None),
            (_, None) => return,
        };
        let row = Row::new(track.time(step), track.node, kind);
        self.push(repeated, Row { name: Some(Name::Step((self.at, step))), cause, ..row });
    }

    fn add_sending(&mut self, repeated: Repeated<'_>, message: &Message) {
        let (track, place) = (&self.tracks[self.at], (self.at, self.sent - 1));
        let (time, name) = (track.time(repeated.step), Name::Sending(place));
        let (view, cause) =
            (Some((name, MessageView::of(0, message))), Some(Name::Step((self.at, repeated.step))));
        let row = Row::new(time, track.node, RecordKind::MessageSent);
        self.push(repeated, Row { name: Some(name), cause, message: view.clone(), ..row });
        if fate(self.tracks, track, &track.sent[place.1]) == Fate::Lost {
            let row =
                Row::new(time, message.to, RecordKind::MessageLost { why: Loss::NeverArrived });
            self.rows.push(Row { cause: Some(name), message: view, ..row });
        }
    }

    fn add_effect(&mut self, repeated: Repeated<'_>, effect: &Effect) {
        let (track, step) = (&self.tracks[self.at], repeated.step);
        let row = |kind| Row {
            cause: Some(Name::Step((self.at, step))),
            ..Row::new(track.time(step), track.node, kind)
        };
        if let Effect::Persist(persist) = effect {
            let name = Some(Name::Write(self.at, persist.id));
            let is_slow = track.slow_writes.iter().any(|write| write.began == step);
            let slow =
                is_slow.then(|| row(observed(format!("its disk stalls at write {}", persist.id))));
            let rows = [Row { name, ..row(persist_kind(persist)) }].into_iter().chain(slow);
            rows.collect::<Vec<_>>().into_iter().for_each(|row| self.push(repeated, row));
        } else if let Effect::Event(Event::RoleChanged { role, cause, .. }) = *effect {
            let (from, why) = (self.role.into(), cause_text(cause).to_owned());
            let mut row = row(RecordKind::RoleChanged { from, to: role.into(), why });
            row.state = Some(NodeState { role: role.into(), ..state_of(repeated) });
            self.role = role;
            self.rows.push(row);
        } else if let Effect::Event(Event::FollowerSilent { follower, .. }) = *effect {
            self.push(repeated, row(observed(format!("has no response from n{follower}"))));
        } else if let Effect::Event(event) = effect
            && let Some(kind) = event_kind(event.clone())
        {
            self.push(repeated, row(kind));
        }
    }

    fn add_end(&mut self, repeated: Repeated<'_>) {
        let track = &self.tracks[self.at];
        let (kind, liveness) = match track.stop() {
            Some(Cause::Shutdown) => (observed("is shut down"), Liveness::Down),
            Some(cause) => {
                (RecordKind::Halted { reason: cause.name().to_owned() }, Liveness::Halted)
            }
            None if track.change().is_some() => {
                (observed("acts differently in this release"), Liveness::Up)
            }
            None => (observed("its recording ends"), Liveness::Up),
        };
        let state = Some(NodeState { liveness, ..state_of(repeated) });
        self.rows.push(Row { state, ..Row::new(track.end(), track.node, kind) });
    }

    fn push(&mut self, repeated: Repeated<'_>, row: Row) {
        self.rows.push(Row { state: Some(state_of(repeated)), ..row });
    }
}

fn state_of(repeated: Repeated<'_>) -> NodeState {
    let status = repeated.node.status();
    NodeState::of(&status, status.role.into(), Liveness::Up, Side::Majority)
}

fn observed(text: impl Into<String>) -> RecordKind {
    RecordKind::Observed { text: text.into() }
}

fn first_kind(track: &Track, repeated: Repeated<'_>) -> RecordKind {
    let node = repeated.node;
    match (repeated.step, track.part.is_first) {
        (0, true) if node.term().get() == 0 => RecordKind::Started,
        (0, true) => RecordKind::Restarted,
        (0, false) => observed("its recording begins"),
        _ => observed(format!("is {} in term {}", describe::role(node.role().into()), node.term())),
    }
}

/// An input as a trace of a test has it, but not as an action of that test.
fn observed_input(input: &Input) -> RecordKind {
    match (input, input_kind(input)) {
        (Input::Propose(proposals), _) => {
            observed(format!("takes {}", counted(proposals.len(), "command")))
        }
        (Input::Read { requests, .. }, _) => {
            observed(format!("takes {}", counted(requests.len(), "read")))
        }
        (Input::PeerUnreachable(peer), _) => observed(format!("loses its connection to n{peer}")),
        (_, Some(RecordKind::TestAction { action })) => observed(format!("host: {action}")),
        (_, Some(kind)) => kind,
        (_, None) => observed("its state machine is durable"),
    }
}
