//! What a node tells a peer about itself, and the messages that carry it. The format is in docs/internals/peer-protocol.md.

use bytes::Bytes;
use raft_core::ports::BootstrapFingerprint;
use raft_core::{
    AppendEntries, AppendOutcome, Body, ClusterId, ForwardingId, Identity, Incarnation, LogId,
    LogIndex, LogSlice, Membership, Message, NodeId, Propose, ProposeId, Round, Rpc, Term,
};
use serde::{Deserialize, Serialize};

use super::repair_request::RepairNotes;
use crate::history::record::History;
use crate::history::{Origin, StatedRoles};

/// No leader has this term, so a core ignores commands that are forwarded in it, and rejects appends.
const NO_TERM: Term = Term(0);
/// The position of a probe. No log is so long.
const PROBE_INDEX: LogIndex = LogIndex(1 << 61);

/// A later release appends fields, and a reader ignores them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Introduction {
    pub(super) sender: Description,
    pub(super) position: Position,
    pub(super) receiver: Regard,
    /// Whether the sender has found a conflict with the receiver.
    pub(super) refuses: bool,
    pub(super) wants_answer: bool,
    /// Appended, unless it is empty and nothing follows.
    #[serde(skip)]
    pub(super) repair: RepairNotes,
    /// Appended, if the sender states its roles.
    #[serde(skip)]
    pub(super) roles: Option<StatedRoles>,
}

/// A node and its history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) incarnation: Incarnation,
    /// That of the membership in force.
    pub(super) history: Option<History>,
    /// Whether the node knows that this identity is committed.
    pub(super) is_bound: bool,
    pub(super) is_established: bool,
    /// Whether a committed membership pins this incarnation.
    pub(super) is_pinned: bool,
    /// Whether the log has nothing but what a bootstrap writes.
    pub(super) is_unused: bool,
    /// `None` if it is not known.
    pub(super) origin: Option<Origin>,
    pub(super) token: Option<u64>,
    pub(super) first_state: Option<u64>,
    pub(super) supports: Vec<(String, u64)>,
    pub(super) is_witness: bool,
    /// Appended after the roles, unless it is empty.
    #[serde(skip)]
    pub(super) additions: Additions,
}

/// The part of a description that a node of release 0.1.4 does not send, and ignores.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Additions {
    /// At a node that is bound: the identities that its history replaces, and that were never in its log.
    pub(super) replaces: Vec<u64>,
    /// At a founder that has had no leader: a hash of the founders' ids and roles.
    pub(super) founders: Option<u64>,
}

impl Description {
    /// Whether its history is committed, and a recovery has begun it in place of this one.
    pub(super) fn was_recovered_from(&self, id: u64) -> bool {
        let replaces = |history: &History| {
            history.id != id
                && (history.earlier.contains(&id) || self.additions.replaces.contains(&id))
        };
        self.is_bound && self.history.as_ref().is_some_and(replaces)
    }
}

/// The end of a log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) commit: LogIndex,
    /// The last entry of each of the last terms after the commit index. Empty at a node that is bound.
    pub(super) tail: Vec<LogId>,
}

/// What the memberships of the sender say about the receiver.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Regard {
    /// The version of the last committed membership; `None` without one.
    pub(super) committed: Option<LogIndex>,
    /// The receiver in that membership; `None` if it is no member.
    pub(super) member: Option<Member>,
    /// The version of the membership in force if the receiver is in it, with the incarnation that it pins.
    pub(super) in_force: Option<(LogIndex, Option<Incarnation>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) incarnation: Option<Incarnation>,
    /// A hash of its peer address, if the membership has one.
    pub(super) address: Option<u64>,
}

/// Why a node introduces itself. A host that lacks the group of an introduction learns from it who has sent it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    /// No message waits for the answer.
    Other = 0,
    /// It campaigns.
    Campaign = 1,
    /// It leads, and the receiver is a member.
    Leading = 2,
    /// It leads, and the receiver is a witness.
    LeadingWitness = 3,
}

impl Occasion {
    /// That of a message that is an introduction; `None` for every other message.
    #[must_use]
    pub fn of(message: &Message) -> Option<Self> {
        let Body::Propose(propose) = message.body() else { return None };
        (message.term() == NO_TERM).then_some(match propose.id.number {
            1 => Self::Campaign,
            2 => Self::Leading,
            3 => Self::LeadingWitness,
            _ => Self::Other,
        })
    }

    /// That of an introduction for which this message waits.
    pub(super) fn before(message: &Message, members: &Membership) -> Self {
        if matches!(message.body(), Body::AppendEntries(_)) {
            if members.is_witness(message.to) { Self::LeadingWitness } else { Self::Leading }
        } else if matches!(message.body(), Body::PreVote(_) | Body::RequestVote(_)) {
            Self::Campaign
        } else {
            Self::Other
        }
    }
}

/// What a message is to the life cycle.
pub(super) enum Kind {
    /// `None` if it cannot be read.
    Introduction(Option<Box<Introduction>>),
    Probe,
    /// Only a release without introductions responds to a probe.
    ProbeResponse,
    Raft,
}

impl Kind {
    pub(super) fn of(message: &Message) -> Self {
        let body = message.body();
        if message.term() != NO_TERM {
            let is_response = matches!(body, Body::AppendEntriesResponse(response)
                if matches!(response.outcome, AppendOutcome::Rejected { prev_index: PROBE_INDEX, .. }));
            return if is_response { Self::ProbeResponse } else { Self::Raft };
        }
        if let Body::Propose(propose) = body {
            let decoded = propose.commands.first().and_then(|bytes| Introduction::decode(bytes));
            return Self::Introduction(decoded.map(Box::new));
        }
        if matches!(body, Body::AppendEntries(_)) { Self::Probe } else { Self::Raft }
    }
}

impl Introduction {
    pub(super) fn encode(&self) -> Bytes {
        let encoded = if self.sender.additions != Additions::default() {
            postcard::to_allocvec(&(self, self.repair, self.roles, &self.sender.additions))
        } else if self.roles.is_some() {
            postcard::to_allocvec(&(self, self.repair, self.roles))
        } else if self.repair == RepairNotes::default() {
            postcard::to_allocvec(self)
        } else {
            postcard::to_allocvec(&(self, self.repair))
        };
        encoded.expect("postcard supports these types").into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let fits = bytes.len() <= raft_core::ports::INTRODUCTION_BYTES_MAX;
        let (introduction, rest): (Self, _) =
            fits.then(|| postcard::take_from_bytes(bytes).ok())??;
        let (repair, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
        let (roles, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
        let additions = postcard::from_bytes(rest).unwrap_or_default();
        let sender = Description { additions, ..introduction.sender };
        Some(Self { sender, repair, roles, ..introduction })
    }

    /// As the body of a message.
    pub(super) fn body(&self, occasion: Occasion) -> Body {
        let id = ProposeId { forwarding: ForwardingId(0), number: occasion as u64 };
        Body::Propose(Propose { id, round: Round::NONE, commands: vec![self.encode()] })
    }
}

/// For a peer that has shown a later term: one in term 0 would follow the sender.
pub(super) fn probe() -> Body {
    let slice = LogSlice::empty(LogId::new(NO_TERM, PROBE_INDEX));
    Body::AppendEntries(AppendEntries { slice, commit: LogIndex::ZERO, round: Round::NONE })
}

/// A message with an introduction or a probe.
pub(super) fn message(own: Identity, to: (NodeId, Option<Incarnation>), body: Body) -> Message {
    Message {
        cluster: own.cluster,
        group: own.group,
        from: own.node,
        from_incarnation: own.incarnation,
        to: to.0,
        to_incarnation: to.1,
        rpc: Rpc::new(NO_TERM, body).expect("neither has a term of its own"),
    }
}

/// Whether the sender of an [introduction](raft_core::ports::Inbox::introduction) belongs to a history that has recorded
/// another [token](crate::NodeBuilder::token). A node with this token then begins a new cluster on purpose.
#[must_use]
pub fn has_other_token(introduction: &[u8], token: &str) -> bool {
    Introduction::decode(introduction)
        .and_then(|it| it.sender.token)
        .is_some_and(|it| it != hash(token))
}

/// The same number in every release.
pub(crate) fn hash(text: &str) -> u64 {
    BootstrapFingerprint(0xcbf2_9ce4_8422_2325).with(text.as_bytes()).0
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::options::{NAME_BYTES_MAX, SUPPORTS_MAX};
    use super::super::own::TAIL_MAX;
    use super::super::repair_request::{Answer, Request};
    use super::*;
    use crate::history::record::EARLIER_MAX;

    /// A founder of an empty cluster before its first election.
    pub(in crate::life) fn founder(node: u64) -> Introduction {
        let sender = Description {
            cluster: ClusterId(7),
            node: NodeId(node),
            incarnation: Incarnation(100 + node),
            history: None,
            is_bound: false,
            is_established: false,
            is_pinned: false,
            is_unused: true,
            origin: Some(Origin::EMPTY),
            token: None,
            first_state: None,
            supports: Vec::new(),
            is_witness: false,
            additions: Additions::default(),
        };
        Introduction {
            sender,
            position: Position { commit: LogIndex::ZERO, tail: Vec::new() },
            receiver: Regard { committed: Some(LogIndex::ZERO), member: None, in_force: None },
            refuses: false,
            wants_answer: true,
            repair: RepairNotes::default(),
            roles: None,
        }
    }

    #[test]
    fn introduction_has_its_released_form_and_may_grow() {
        let mut bytes = vec![7, 1, 101, 0, 0, 0, 0, 1, 1, 1, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 1];
        assert_eq!(founder(1).encode(), bytes);
        bytes.extend([9, 9]);
        assert_eq!(Introduction::decode(&bytes), Some(founder(1)));
    }

    #[test]
    fn roles_follow_the_notes_of_a_repair() {
        let stating = Introduction { roles: Some(StatedRoles::Digest(5)), ..founder(1) };
        let bytes = [&founder(1).encode()[..], &[0, 0], &[1, 1, 5]].concat();
        assert_eq!(stating.encode(), bytes);
        assert_eq!(Introduction::decode(&bytes), Some(stating));
    }

    #[test]
    fn only_a_node_that_has_continued_this_very_history_was_recovered_from_it() {
        let mut recovered = founder(1);
        recovered.sender.history =
            Some(History { id: 30, index: LogIndex(9), earlier: vec![20, 10] });
        recovered.sender.additions.replaces = vec![5];
        let holds = |it: &Introduction, history| {
            Introduction::decode(&it.encode()).unwrap().sender.was_recovered_from(history)
        };
        assert!(!holds(&recovered, 20), "its history is not committed");
        recovered.sender.is_bound = true;
        assert!(holds(&recovered, 20) && holds(&recovered, 10) && holds(&recovered, 5));
        assert!(!holds(&recovered, 30), "both are in one history");
        assert!(!holds(&recovered, 31), "they were recovered separately, or restored");
    }

    #[test]
    fn longest_introduction_is_within_the_limit_of_transports() {
        let (most, index) = (u64::MAX, LogIndex(u64::MAX));
        let (incarnation, mut longest) = (Some(Incarnation(most)), founder(1));
        let sender = &mut longest.sender;
        (sender.cluster, sender.node, sender.incarnation) =
            (ClusterId(u128::MAX), NodeId(most), Incarnation(most));
        sender.history = Some(History { id: most, index, earlier: vec![most; EARLIER_MAX] });
        (sender.origin, sender.token, sender.first_state) =
            (Some(Origin(most)), Some(most), Some(most));
        sender.supports = vec![("x".repeat(NAME_BYTES_MAX), most); SUPPORTS_MAX];
        longest.position =
            Position { commit: index, tail: vec![LogId::new(Term(most), index); TAIL_MAX] };
        let member = Some(Member { incarnation, address: Some(most) });
        longest.receiver =
            Regard { committed: Some(index), member, in_force: Some((index, incarnation)) };
        longest.roles = Some(StatedRoles::Digest(most));
        longest.repair = RepairNotes {
            request: Some(Request::SetAside(most)),
            answer: Some(Answer::Agreed(Incarnation(most))),
        };
        assert_eq!(Introduction::decode(&longest.encode()).as_ref(), Some(&longest));
        // A node that is bound has no tail, and neither has a founder without a leader.
        longest.position.tail.clear();
        longest.sender.additions =
            Additions { replaces: vec![most; EARLIER_MAX], founders: Some(most) };
        assert_eq!(Introduction::decode(&longest.encode()), Some(longest));
    }
}
