//! The messages of a node pass here: it exchanges introductions, and holds or drops the others.

use std::time::Duration;

use raft_core::ports::Dialler;
use raft_core::{
    Body, Incarnation, LogId, LogIndex, MembershipRefusal, Message, NodeId, RoleKind, Term,
};

use super::evidence::left_behind_by;
use super::gate::{Held, Knowledge, Passage, Peer, Way, leads};
use super::introduction::{self, Introduction, Kind, Occasion};
use super::node_life::{Life, Surroundings};
use super::own::position;
use super::standing::Standing;
use crate::history::{Origin, Retirement};

/// A peer of an earlier release is asked again after so many election timeouts. After an upgrade it asks by itself.
const EARLIER_RELEASE_PAUSE: u32 = 100;
/// A member is asked for its roles again after so many.
const ROLES_PAUSE: u32 = 4;

impl Life {
    /// Takes a message of a peer, and returns what the core gets now.
    pub(crate) fn receive(
        &mut self,
        message: Message,
        around: Surroundings<'_>,
    ) -> Option<Message> {
        let own = around.shared.identity;
        let is_addressed =
            (message.cluster, message.group, message.to) == (own.cluster, own.group, own.node);
        if !self.has_history && self.known.options.allows_rollback {
            // A cluster with an identity has no way back.
            let has_identity = |it: &Introduction| it.sender.history.is_some();
            self.has_history =
                matches!(Kind::of(&message), Kind::Introduction(Some(it)) if has_identity(&it));
        }
        if !self.has_history || !is_addressed || message.from == own.node {
            return Some(message);
        }
        match Kind::of(&message) {
            // It could keep no promise.
            Kind::Raft if self.known.options.stands_in.is_some() => {}
            Kind::Raft => return self.admit(message, around),
            Kind::Introduction(Some(introduction)) => {
                self.weigh_recovery(message.from, &introduction);
                self.on_introduction(message.from, introduction, Way::Message, around);
            }
            Kind::ProbeResponse => {
                let peer = self.gate.entry(message.from, Way::Message, &self.own.in_force.1);
                (peer.knowledge, peer.heard_at) = (Knowledge::EarlierRelease, around.now);
                self.conclude(around);
                self.release(message.from, around);
            }
            Kind::Introduction(None) | Kind::Probe => {}
        }
        None
    }

    /// Takes what a transport has passed on with a refusal. Without an introduction in it, the peer is asked for one.
    pub(crate) fn receive_refused(
        &mut self,
        from: NodeId,
        bytes: &[u8],
        dialler: Dialler,
        around: Surroundings<'_>,
    ) {
        match Introduction::decode(bytes) {
            _ if !self.has_history => {}
            Some(introduction) => {
                // A copy of a member's data that was recovered elsewhere, as in a drill, may dial this node. It ends nothing.
                if dialler == Dialler::ThisNode {
                    self.weigh_recovery(from, &introduction);
                }
                self.on_introduction(from, Box::new(introduction), Way::Refusal, around)
            }
            None => self.ask_each([from], around.core.election_timeout_min(), around),
        }
    }

    /// Sends a message of the core, now or once its receiver is known.
    pub(crate) fn send(&mut self, message: Message, is_urgent: bool, around: Surroundings<'_>) {
        if self.has_history {
            if self.adoption.is_some() && matches!(message.body(), Body::AppendEntriesResponse(_)) {
                return;
            }
            let peer = self.gate.entry(message.to, Way::Message, &self.own.in_force.1);
            let mut passage = peer.passage(message.to_incarnation, false, self.own.is_strict);
            let is_silent = around.now.since(peer.sent_at.max(peer.heard_at))
                > around.core.election_timeout_min();
            if (passage == Passage::Unchecked || passage == Passage::Open && is_silent)
                && around.core.role() == RoleKind::Leader
                && self.own.in_force.1.is_witness(message.to)
            {
                // Its host may lack the group, and only an introduction tells it which kind to create.
                passage = Passage::Held;
            }
            if passage != Passage::Open && peer.asks(around.now, pause(peer, passage, around)) {
                self.introduce(
                    (message.to, message.to_incarnation),
                    Occasion::before(&message, &self.own.in_force.1),
                    true,
                    around,
                );
            }
            match passage {
                Passage::Open | Passage::Unchecked => {}
                Passage::Held => {
                    let peer = self.gate.entry(message.to, Way::Message, &self.own.in_force.1);
                    return peer.hold(Held::Outgoing { message, is_urgent });
                }
                Passage::Refused => return,
            }
        }
        if is_urgent {
            around.transport.send_urgent(message)
        } else {
            around.transport.send(message)
        }
    }

    /// Whether a member is known to run on a new disk, and is not replaced yet.
    pub(crate) fn knows_as_wiped(&self, member: NodeId) -> bool {
        self.successors(member).next().is_some()
    }

    /// The version that a request of this leader names, if it may admit an incarnation below the pinned one: only that of a
    /// node that runs in place of the pinned one, because an old command would replace a healthy member. Without
    /// introductions the core decides alone.
    pub(crate) fn version_to_admit(
        &mut self,
        (node, incarnation): (NodeId, Incarnation),
        if_version: Option<LogIndex>,
        around: Surroundings<'_>,
    ) -> Result<Option<LogIndex>, MembershipRefusal> {
        let (version, members) = &self.own.in_force;
        let higher = members.incarnation(node).filter(|&it| self.has_history && it > incarnation);
        let Some(admitted) = higher else { return Ok(if_version) };
        let own = &self.own.description;
        let runs = |number| {
            let mut senders = self.gate.introduced().map(|it| &it.0.sender);
            senders.any(|it| (it.cluster, it.node, it.incarnation) == (own.cluster, node, number))
        };
        // The second case undoes the admission of a wrong number.
        if self.successors(node).any(|it| it == incarnation) || runs(incarnation) && !runs(admitted)
        {
            return Ok(if_version.or(Some(*version)));
        }
        self.ask_each([node], around.core.config().heartbeat_interval, around);
        Err(MembershipRefusal::IncarnationNotLater { node, admitted })
    }

    fn successors(&self, member: NodeId) -> impl Iterator<Item = Incarnation> {
        self.gate.successors(member, self.own.description.cluster, &self.own.in_force.1)
    }

    /// Whether the host messages of a peer are dropped.
    pub(crate) fn refuses(&self, peer: NodeId) -> bool {
        self.gate.get(peer).is_some_and(|peer| peer.conflict(self.own.is_strict).is_some())
    }

    /// Whether this node must serve no clients, because it has joined without the roles of its peers.
    pub(crate) fn lacks_roles(&self) -> bool {
        self.roles.as_ref().is_some_and(|it| it.status.is_lacking())
    }

    /// Asks the members whose roles are unknown or differ, if that is due.
    pub(super) fn ask_for_roles(&mut self, around: Surroundings<'_>) {
        let Some(roles) = &mut self.roles else { return };
        if around.now >= roles.asks_at && self.has_history && around.core.leader().is_some() {
            let pause = around.core.election_timeout_min();
            roles.asks_at = around.now.after(pause.saturating_mul(ROLES_PAUSE));
            let members = roles.members_to_ask(&self.own, &self.gate);
            self.ask_each(members, pause, around);
        }
    }

    pub(super) fn ask_each(
        &mut self,
        peers: impl IntoIterator<Item = NodeId>,
        pause: Duration,
        around: Surroundings<'_>,
    ) {
        for node in peers.into_iter().filter(|&node| node != around.shared.identity.node) {
            if self.gate.entry(node, Way::Message, &self.own.in_force.1).asks(around.now, pause) {
                self.introduce((node, None), Occasion::Other, true, around);
            }
        }
    }

    /// It is urgent, because heartbeats and votes may be held until it is answered.
    pub(super) fn introduce(
        &self,
        to: (NodeId, Option<Incarnation>),
        occasion: Occasion,
        asks: bool,
        around: Surroundings<'_>,
    ) {
        let peer = self.gate.get(to.0);
        let introduction = Introduction {
            refuses: peer
                .and_then(Peer::introduced)
                .is_some_and(|it| matches!(it.1, Standing::Refused(_))),
            wants_answer: asks || !peer.is_some_and(Peer::is_current),
            ..self.own.introduction(to.0, position(around.core, self.own.description.is_bound))
        };
        around.transport.send_urgent(introduction::message(
            around.shared.identity,
            to,
            introduction.body(occasion),
        ));
    }

    fn admit(&mut self, message: Message, around: Surroundings<'_>) -> Option<Message> {
        let (from, own) = ((message.from, Some(message.from_incarnation)), &self.own.description);
        if let Some(repairs) = &mut self.repairs {
            repairs.on_message(&message, &self.own, around.now);
        }
        let is_append = matches!(message.body(), Body::AppendEntries(_));
        let has_first_state = matches!(own.origin, Some(Origin::STATE | Origin::BACKUP))
            && around.core.commit_index() == LogId::FIRST_STATE.index;
        let peer = self.gate.entry(from.0, Way::Message, &self.own.in_force.1);
        (peer.has_sent, peer.sent_at) = (true, around.now);
        let is_earlier = matches!(peer.knowledge, Knowledge::EarlierRelease);
        let mut passage = peer.passage(from.1, leads(&message), self.own.is_strict);
        if passage == Passage::Unchecked && has_first_state && is_append && !is_earlier {
            // The leader may have another first state.
            passage = Passage::Held;
        }
        let asks = passage != Passage::Open && peer.asks(around.now, pause(peer, passage, around));
        let needs_probe = !peer.is_current() && !is_earlier && message.term() > Term(0);
        if needs_probe && peer.probes(around.now, around.core.config().heartbeat_interval) {
            around.transport.send_urgent(introduction::message(
                around.shared.identity,
                from,
                introduction::probe(),
            ));
        }
        if is_earlier {
            peer.heard_at = around.now;
        }
        if asks {
            self.introduce((from.0, None), Occasion::Other, true, around);
        }
        match passage {
            Passage::Held if !matches!(message.body(), Body::InstallSnapshot(_)) => {
                self.gate
                    .entry(from.0, Way::Message, &self.own.in_force.1)
                    .hold(Held::Incoming(message));
                None
            }
            Passage::Held | Passage::Refused => None,
            Passage::Open | Passage::Unchecked
                if self.has_lost_data() && is_first_vote(&message) =>
            {
                None
            }
            Passage::Open | Passage::Unchecked if has_first_state && is_append => {
                self.compare_state(message, around)
            }
            Passage::Open | Passage::Unchecked => Some(message),
        }
    }

    fn weigh_recovery(&mut self, from: NodeId, introduction: &Introduction) {
        if let Some(left) = left_behind_by(introduction, &self.own).filter(|it| it.peer == from) {
            self.retirement = Some(Retirement::LeftBehind(left));
        }
    }

    fn on_introduction(
        &mut self,
        from: NodeId,
        introduction: Box<Introduction>,
        way: Way,
        around: Surroundings<'_>,
    ) {
        // At the address of a peer there may be a node of another cluster, with an id of its own.
        let is_foreign =
            way == Way::Refusal && introduction.sender.cluster != around.shared.identity.cluster;
        if introduction.sender.node != from && !is_foreign {
            return;
        }
        if let Some(repairs) = &mut self.repairs {
            repairs.on_introduction(&introduction, &self.own, around.now);
        }
        // A peer that was refused learns that it no longer is.
        let was_old = self.gate.get(from).is_some_and(|it| it.lacks_upgrade(self.own.is_strict));
        let wants_answer = introduction.wants_answer && way == Way::Message;
        self.gate.forget_superseded(&introduction, way, around.shared.identity.cluster);
        let peer = self.gate.entry(from, way, &self.own.in_force.1);
        peer.heard_at = around.now;
        peer.knowledge =
            Knowledge::Introduced { introduction, standing: Standing::Follower, is_current: true };
        self.judge_peers(around.core);
        self.conclude(around);
        if wants_answer || was_old && !self.refuses(from) {
            self.introduce((from, None), Occasion::Other, false, around);
        }
        if way == Way::Message {
            self.release(from, around);
        }
    }

    /// Passes on the messages that have waited for this peer, or drops them.
    fn release(&mut self, node: NodeId, around: Surroundings<'_>) {
        let is_strict = self.own.is_strict;
        let peer = self.gate.entry(node, Way::Message, &self.own.in_force.1);
        for held in peer.take_held() {
            let passes = |passage| matches!(passage, Passage::Open | Passage::Unchecked);
            match held {
                Held::Incoming(message) => {
                    if passes(peer.passage(
                        Some(message.from_incarnation),
                        leads(&message),
                        is_strict,
                    )) {
                        self.released.push(message);
                    }
                }
                Held::Outgoing { message, .. }
                    if !passes(peer.passage(message.to_incarnation, false, is_strict)) => {}
                Held::Outgoing { message, is_urgent: true } => {
                    around.transport.send_urgent(message)
                }
                Held::Outgoing { message, is_urgent: false } => around.transport.send(message),
            }
        }
    }
}

/// The least time between two questions to a peer whose messages do not pass freely.
fn pause(peer: &Peer, passage: Passage, around: Surroundings<'_>) -> Duration {
    let config = around.core.config();
    match passage {
        Passage::Refused => config.election_timeout_min,
        Passage::Unchecked if matches!(peer.knowledge, Knowledge::EarlierRelease) => {
            config.election_timeout_min.saturating_mul(EARLIER_RELEASE_PAUSE)
        }
        Passage::Open | Passage::Unchecked | Passage::Held => config.heartbeat_interval / 2,
    }
}

/// Whether it requests a vote for a founder that has had no leader.
fn is_first_vote(message: &Message) -> bool {
    let is_first = |last: LogId| last.index <= LogId::FIRST_STATE.index;
    matches!(message.body(), Body::PreVote(request) if is_first(request.last_log))
        || matches!(message.body(), Body::RequestVote(request) if is_first(request.last_log))
}
