//! The last events of this node.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use raft_core::{Event, NodeId, RoleCause, RoleKind, SendOutcome, Term};
use raft_server_node::{EventStream, Leadership, NodeHandle, StreamedEvent};

use super::node::{ProtocolEvent, unix_microseconds};

/// The events that are kept of one node.
pub(super) const EVENTS_MAX: usize = 48;
/// The characters that are kept of the text of an event.
const TEXT_CHARACTERS_MAX: usize = 300;

/// The last events of a node. Older ones are dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventRing(Arc<Mutex<VecDeque<ProtocolEvent>>>);

impl EventRing {
    /// Keeps the events of a node that has just started, until it stops.
    pub(crate) fn follow(node: &NodeHandle, id: NodeId) -> Self {
        let (ring, events) = (Self::default(), node.events());
        let recorder = Recorder { ring: ring.clone(), id, state: node.leadership() };
        recorder.record("start", "started".to_owned(), Message::None);
        tokio::spawn(recorder.run(node.clone(), events));
        ring
    }

    /// The events, the oldest first.
    pub(crate) fn events(&self) -> Vec<ProtocolEvent> {
        self.lock().iter().cloned().collect()
    }

    /// Repetitions take one place: a node that campaigns or compacts all the time keeps its other events.
    fn push(&self, event: ProtocolEvent) {
        let mut events = self.lock();
        match events.back_mut().filter(|last| last.kind == event.kind) {
            Some(last) if event.kind == "compaction" => {
                *last = ProtocolEvent { repeats: last.repeats + 1, ..event };
            }
            Some(last) if last.text == event.text => last.repeats += 1,
            Some(_) | None => events.push_back(event),
        }
        if events.len() > EVENTS_MAX {
            events.pop_front();
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<ProtocolEvent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The message that an event proves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    None,
    ReceivedFrom(NodeId),
    SentTo(NodeId),
}

/// Turns the events of the core into those of an overview.
struct Recorder {
    ring: EventRing,
    id: NodeId,
    /// The role and term after the last event, and the last leader that was known.
    state: Leadership,
}

impl Recorder {
    async fn run(mut self, node: NodeHandle, mut events: EventStream) {
        let mut voted_in = None;
        while let Some(streamed) = events.next().await {
            let StreamedEvent::Event(event) = streamed else {
                self.state = node.leadership();
                self.record("log", streamed.to_string(), Message::None);
                continue;
            };
            // The core has no event for a vote. Its status names the candidate until the term ends.
            if let Event::TermEntered { term } | Event::LeaderDiscovered { term, .. } = event
                && voted_in != Some(term)
            {
                let (arrived, status) = (SystemTime::now(), node.status().await.raft);
                if let Some(candidate) = status.voted_for.filter(|_| status.term == term) {
                    voted_in = Some(term);
                    self.on_vote(candidate, term, arrived);
                }
            }
            self.on_event(&event);
        }
    }

    fn on_vote(&mut self, candidate: NodeId, term: Term, at: SystemTime) {
        if candidate != self.id {
            (self.state.role, self.state.term) = (RoleKind::Follower, term);
            let text = format!("voted for node {candidate} in term {term}");
            self.ring.push(self.event("vote", text, Message::SentTo(candidate), at));
        }
    }

    fn on_event(&mut self, event: &Event) {
        let (kind, message) = classify(event, self.state.leader);
        if let Event::TermEntered { term } = *event {
            self.state.term = term;
            return;
        } else if let Event::RoleChanged { role, term, .. } = *event {
            let stays_follower = role == RoleKind::Follower && self.state.role == role;
            (self.state.role, self.state.term) = (role, term);
            if stays_follower {
                return;
            }
        } else if let Event::LeaderDiscovered { leader, term } = *event {
            self.state = Leadership { term, role: RoleKind::Follower, leader: Some(leader) };
            return self.record(kind, format!("follows node {leader} in term {term}"), message);
        }
        self.record(kind, event.to_string(), message);
    }

    fn record(&self, kind: &str, text: String, message: Message) {
        self.ring.push(self.event(kind, text, message, SystemTime::now()));
    }

    fn event(
        &self,
        kind: &str,
        mut text: String,
        message: Message,
        at: SystemTime,
    ) -> ProtocolEvent {
        if let Some((end, _)) = text.char_indices().nth(TEXT_CHARACTERS_MAX) {
            text.replace_range(end.., "…");
        }
        let (received_from, sent_to) = match message {
            Message::None => (None, None),
            Message::ReceivedFrom(peer) => (Some(peer.get()), None),
            Message::SentTo(peer) => (None, Some(peer.get())),
        };
        ProtocolEvent {
            node: self.id.get(),
            unix_microseconds: unix_microseconds(at),
            kind: kind.to_owned(),
            text,
            role: self.state.role.to_string(),
            term: self.state.term.get(),
            received_from,
            sent_to,
            repeats: 0,
        }
    }
}

/// The kind of an event, and its message.
#[allow(clippy::wildcard_enum_match_arm, reason = "the events of the core are not exhaustive")]
fn classify(event: &Event, leader: Option<NodeId>) -> (&'static str, Message) {
    match *event {
        Event::RoleChanged { cause: RoleCause::TransferRequested, .. } => {
            ("transfer", leader.map_or(Message::None, Message::ReceivedFrom))
        }
        Event::RoleChanged { .. } => ("role", Message::None),
        Event::LeaderDiscovered { leader, .. } => ("append", Message::ReceivedFrom(leader)),
        Event::SnapshotSending { to, .. } => ("snapshot", Message::SentTo(to)),
        Event::SnapshotSent { outcome: SendOutcome::Delivered, .. }
        | Event::SnapshotInstalled { .. }
        | Event::SnapshotDiscarded { .. } => ("snapshot", Message::None),
        Event::TransferStarted { .. } | Event::TransferCompleted { .. } => {
            ("transfer", Message::None)
        }
        Event::MembershipInForce { .. } => ("membership", Message::None),
        Event::Compacted { .. } => ("compaction", Message::None),
        Event::MessageRefused { from, .. } => ("refused", Message::ReceivedFrom(from)),
        Event::FollowerResponds { follower } => ("recovery", Message::ReceivedFrom(follower)),
        Event::SnapshotSent { outcome: SendOutcome::Failed, .. }
        | Event::SettingsContradicted { .. }
        | Event::AcknowledgementFell { .. }
        | Event::FollowerSilent { .. }
        | Event::ApplyFailed { .. }
        | Event::TransferFailed { .. } => ("fault", Message::None),
        _ => ("log", Message::None),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, LogIndex};

    use super::*;

    fn recorded(events: impl IntoIterator<Item = Event>) -> Vec<ProtocolEvent> {
        let state = Leadership { term: Term(1), role: RoleKind::Follower, leader: None };
        let mut recorder = Recorder { ring: EventRing::default(), id: NodeId(1), state };
        events.into_iter().for_each(|event| recorder.on_event(&event));
        recorder.ring.events()
    }

    #[test]
    fn only_the_last_events_are_kept() {
        let leader = |term| Event::LeaderDiscovered { leader: NodeId(2), term: Term(term) };
        let events = recorded((1..=200).map(leader));
        assert_eq!((events.len(), events[EVENTS_MAX - 1].term), (EVENTS_MAX, 200));
    }

    #[test]
    fn repetitions_do_not_displace_other_events() {
        let (role, cause) = (RoleKind::PreCandidate, RoleCause::ElectionTimeout);
        let campaigns = (0..100).map(|_| Event::RoleChanged { role, term: Term(1), cause });
        let compacted = |index| Event::Compacted { base: LogId::new(Term(1), LogIndex(index)) };
        let events = recorded((0..100).map(compacted).chain(campaigns));
        let found: Vec<_> = events.iter().map(|it| (&*it.kind, &*it.role, it.repeats)).collect();
        assert_eq!(found, [("compaction", "follower", 99), ("role", "pre-candidate", 99)]);
    }

    /// The leader may give up before it sends anything.
    #[test]
    fn transfer_has_a_message_only_once_its_target_has_received_it() {
        let (role, cause) = (RoleKind::Candidate, RoleCause::TransferRequested);
        let events = recorded([
            Event::TransferStarted { to: NodeId(3) },
            Event::LeaderDiscovered { leader: NodeId(3), term: Term(2) },
            Event::RoleChanged { role, term: Term(3), cause },
        ]);
        let found: Vec<_> = events.iter().map(|it| (it.received_from, it.sent_to)).collect();
        assert_eq!(found, [(None, None), (Some(3), None), (Some(3), None)]);
    }
}
