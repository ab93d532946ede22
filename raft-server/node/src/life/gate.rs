//! What a node knows of each peer, and the messages that wait until it knows enough.

use std::time::Duration;

use raft_core::{
    Body, ClusterId, Incarnation, MEMBERS_MAX, Membership, Message, NodeId, Timestamp,
};

use super::introduction::Introduction;
use super::standing::Standing;
use crate::history::Conflict;

/// The messages that wait for one peer. Older ones are lost, as in a network.
const HELD_MAX: usize = 8;
/// With more peers, one that is no member makes room.
const PEERS_MAX: usize = 2 * MEMBERS_MAX;

/// The peers from which something has arrived, or to which something was to be sent.
#[derive(Debug, Default)]
pub(super) struct Gate(Vec<Peer>);

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    way: Way,
    pub(super) knowledge: Knowledge,
    /// When the knowledge has arrived.
    pub(super) heard_at: Timestamp,
    pub(super) asked_at: Option<Timestamp>,
    probed_at: Option<Timestamp>,
    /// Whether a message of its core has arrived.
    pub(super) has_sent: bool,
    /// When the last one has.
    pub(super) sent_at: Timestamp,
    held: Vec<Held>,
}

/// How something is known of a peer. A node that is refused may have the id of a member, so the two are kept apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Way {
    Message,
    Refusal,
}

#[derive(Debug)]
pub(super) enum Knowledge {
    None,
    /// It has no introductions.
    EarlierRelease,
    Introduced {
        introduction: Box<Introduction>,
        standing: Standing,
        /// Whether a node with a record may rely on it: the two had not changed since, unless they are of one history.
        is_current: bool,
    },
}

#[derive(Debug)]
pub(super) enum Held {
    Incoming(Message),
    Outgoing { message: Message, is_urgent: bool },
}

/// What happens to a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Passage {
    Open,
    /// It passes, and the peer is asked.
    Unchecked,
    /// It waits, and the peer is asked.
    Held,
    Refused,
}

impl Gate {
    /// The peer with which messages are exchanged.
    pub(super) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.0.iter().find(|peer| (peer.node, peer.way) == (node, Way::Message))
    }

    pub(super) fn entry(&mut self, node: NodeId, way: Way, members: &Membership) -> &mut Peer {
        if let Some(at) = self.0.iter().position(|peer| (peer.node, peer.way) == (node, way)) {
            return &mut self.0[at];
        }
        if self.0.len() >= PEERS_MAX {
            self.0.retain(|peer| peer.way == Way::Message && members.contains(peer.node));
        }
        let (knowledge, heard_at, held) = (Knowledge::None, Timestamp(0), Vec::new());
        self.0.reserve_exact(1);
        self.0.push(Peer {
            node,
            way,
            knowledge,
            heard_at,
            asked_at: None,
            probed_at: None,
            has_sent: false,
            sent_at: heard_at,
            held,
        });
        self.0.last_mut().expect("it was just added")
    }

    /// Whether this node has introduced itself in any way.
    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.introduced().any(|(peer, _)| peer.sender.node == node)
    }

    /// The incarnations with which this member has introduced itself after the one that the membership pins. A predecessor
    /// is pinned in its own log. So a lower number that is not pinned there is that of a successor whose clock was early.
    ///
    /// An incarnation no longer counts once the pinned one has returned, as after a start without the volume.
    pub(super) fn successors(
        &self,
        node: NodeId,
        cluster: ClusterId,
        members: &Membership,
    ) -> impl Iterator<Item = Incarnation> {
        let pinned = members.incarnation(node);
        let is_pinned =
            |peer: &&Peer| peer.introduced().map(|it| it.0.sender.incarnation) == pinned;
        let returned_at = self.get(node).filter(is_pinned).map(|peer| peer.heard_at);
        let later = self.0.iter().filter(move |peer| Some(peer.heard_at) >= returned_at);
        later.filter_map(Peer::introduced).filter_map(move |(Introduction { sender, .. }, _)| {
            let (pinned, own) = (pinned?, sender.incarnation);
            let succeeds = pinned < own || pinned != own && !sender.is_pinned;
            ((sender.cluster, sender.node) == (cluster, node) && succeeds).then_some(own)
        })
    }

    /// Forgets what has arrived in the other way from the sender of this introduction, or from an earlier incarnation.
    pub(super) fn forget_superseded(&mut self, new: &Introduction, way: Way, cluster: ClusterId) {
        let new = &new.sender;
        self.0.retain(|peer| {
            peer.way == way
                || peer.introduced().is_none_or(|(Introduction { sender: old, .. }, _)| {
                    (old.node, old.cluster, new.cluster) != (new.node, cluster, cluster)
                        || old.incarnation > new.incarnation
                        || old.incarnation == new.incarnation && way == Way::Refusal
                })
        });
    }

    /// Forgets what has arrived with refusals at a time for which `is_old` holds.
    pub(super) fn forget_refused(&mut self, is_old: impl Fn(Timestamp) -> bool) {
        self.0.retain(|peer| peer.way == Way::Message || !is_old(peer.heard_at));
    }

    /// The peers that are known, and whether each may lead this node.
    pub(super) fn leaders(&self, is_strict: bool) -> Vec<(NodeId, Incarnation, bool)> {
        let may_lead = |peer: &Peer| {
            let incarnation = peer.introduced()?.0.sender.incarnation;
            Some((peer.node, incarnation, peer.passage(None, true, is_strict) == Passage::Open))
        };
        self.0.iter().filter(|peer| peer.way == Way::Message).filter_map(may_lead).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.0.iter_mut()
    }

    /// The introductions, each with the standing of its sender.
    pub(super) fn introduced(&self) -> impl Iterator<Item = (&Introduction, &Standing)> {
        self.0.iter().filter_map(Peer::introduced)
    }
}

impl Peer {
    pub(super) fn introduced(&self) -> Option<(&Introduction, &Standing)> {
        match &self.knowledge {
            Knowledge::Introduced { introduction, standing, .. } => Some((introduction, standing)),
            Knowledge::None | Knowledge::EarlierRelease => None,
        }
    }

    pub(super) const fn is_current(&self) -> bool {
        matches!(self.knowledge, Knowledge::Introduced { is_current: true, .. })
    }

    /// Why nothing is exchanged with it, if that is known.
    pub(super) fn conflict(&self, is_strict: bool) -> Option<Conflict> {
        match &self.knowledge {
            Knowledge::EarlierRelease if is_strict => Some(Conflict::EarlierRelease),
            Knowledge::Introduced { standing: Standing::Refused(conflict), .. } => {
                Some(conflict.clone())
            }
            Knowledge::Introduced { introduction, .. } if introduction.refuses => {
                Some(Conflict::RefusedByPeer)
            }
            Knowledge::None | Knowledge::EarlierRelease | Knowledge::Introduced { .. } => None,
        }
    }

    /// Whether it was refused only for its release or its versions, when it was last heard.
    pub(super) fn lacks_upgrade(&self, is_strict: bool) -> bool {
        matches!(
            self.conflict(is_strict),
            Some(Conflict::EarlierRelease | Conflict::Unsupported(_))
        )
    }

    /// For a message to or from this incarnation. With `leads` the peer acts as a leader or a candidate.
    pub(super) fn passage(
        &self,
        incarnation: Option<Incarnation>,
        leads: bool,
        is_strict: bool,
    ) -> Passage {
        let unknown = if is_strict { Passage::Held } else { Passage::Unchecked };
        let Knowledge::Introduced { introduction, standing, is_current } = &self.knowledge else {
            let is_refused = is_strict && matches!(self.knowledge, Knowledge::EarlierRelease);
            return if is_refused { Passage::Refused } else { unknown };
        };
        match standing {
            _ if incarnation.is_some_and(|it| it != introduction.sender.incarnation) => unknown,
            _ if !is_current && is_strict => Passage::Held,
            _ if introduction.refuses => Passage::Refused,
            Standing::Refused(_) => Passage::Refused,
            // It may have caught up meanwhile.
            Standing::Follower if leads => Passage::Held,
            Standing::Equal | Standing::Follower => Passage::Open,
        }
    }

    /// Whether the last question is at least so old. If it is, another one counts as asked.
    pub(super) fn asks(&mut self, now: Timestamp, pause: Duration) -> bool {
        is_due(&mut self.asked_at, now, pause)
    }

    /// The same for a probe.
    pub(super) fn probes(&mut self, now: Timestamp, pause: Duration) -> bool {
        is_due(&mut self.probed_at, now, pause)
    }

    pub(super) fn hold(&mut self, held: Held) {
        if self.held.len() == HELD_MAX {
            self.held.remove(0);
        }
        self.held.push(held);
    }

    pub(super) fn take_held(&mut self) -> Vec<Held> {
        std::mem::take(&mut self.held)
    }
}

fn is_due(last: &mut Option<Timestamp>, now: Timestamp, pause: Duration) -> bool {
    let is_due = last.is_none_or(|at| now.since(at) >= pause);
    if is_due {
        *last = Some(now);
    }
    is_due
}

/// Whether the sender of a message acts as a leader or a candidate.
pub(super) const fn leads(message: &Message) -> bool {
    match message.body() {
        Body::PreVote(_)
        | Body::RequestVote(_)
        | Body::AppendEntries(_)
        | Body::InstallSnapshot(_)
        | Body::TimeoutNow(_)
        | Body::ReadIndexResponse(_)
        | Body::ProposeResponse(_) => true,
        Body::PreVoteResponse(_)
        | Body::RequestVoteResponse(_)
        | Body::AppendEntriesResponse(_)
        | Body::TimeoutNowResponse(_)
        | Body::ReadIndex(_)
        | Body::Propose(_) => false,
    }
}
