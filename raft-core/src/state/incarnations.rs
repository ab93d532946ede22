//! The incarnations of the peers.
//!
//! An incarnation that is replaced and the one that replaces it are two nodes which share an id: the
//! first one leaves the voters with one configuration, and the second one enters them with a later
//! one. Quorums of consecutive configurations have a node in common, as with any other two nodes, so
//! that nothing depends on what the second one has lost:
//!
//! - A candidate counts a vote, and a leader an acknowledgement, only of the incarnation that its own
//!   configuration pins. Responses of another one are refused in every case.
//! - So a joint configuration pins the same incarnations of its outgoing voters as the one before it: a
//!   voter that has lost its data is replaced before. A leader of release 0.1.0 may have appended
//!   another one. It counts as its entry states, at every node alike.
//! - A voter records its vote by node id, so it may vote for both incarnations in one term. At most one
//!   of them is elected: the later one needs pre-votes until it has a vote of its own, and a voter with its
//!   admission in its log has no vote for the earlier one, whose log lacks it.
//! - A *request* of an incarnation that this node does not admit is accepted if its sender may hold a
//!   later configuration. Otherwise a voter with an old configuration would refuse the only leader
//!   that can send it the new one. Whether the sender was elected does not depend on this node: its
//!   voters counted for its own configuration.
//! - None of this depends on the order of their numbers, which come from clocks. The order only
//!   separates two incarnations that a configuration does not tell apart.
//! - A leader pins the incarnation of a member with the first heartbeat after it has met the member and
//!   committed in its term, or with the change that gives it a vote. A first leader that needs every vote pins the
//!   founders at once. Until then a node takes the incarnation of a voter that it has met for the
//!   pinned one, unless no leader was ever elected: before that a voter has nothing to lose.

use alloc::vec::Vec;

use crate::membership::Membership;
use crate::message::{Body, Message, MessageRefusal};
use crate::node_map::NodeMap;
use crate::recorded::recorded;
use crate::types::{Identity, Incarnation, LogId, NodeId};

/// The incarnation of each peer that counts: the one that the configuration in force pins, or the
/// latest one from which a message was accepted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incarnations {
    current: NodeMap<Incarnation>,
}

recorded!(Incarnations { current });

/// What a message shows about the incarnation of its sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IncarnationChange {
    /// It is the one that is recorded, or the first one.
    None,
    /// It supersedes the one that is recorded: the peer has lost what it had persisted.
    Superseded,
}

/// Whether a message may be of a sender whose configuration is later than that of this node, so
/// that this node cannot know which incarnation is admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SenderConfiguration {
    /// This node's is at least as new.
    NotLater,
    /// The sender's may be later.
    MayBeLater,
}

impl Incarnations {
    /// The incarnation of a peer to which messages are addressed, if it is known.
    #[inline]
    pub(crate) fn current(&self, peer: NodeId) -> Option<Incarnation> {
        self.current.get(&peer).copied()
    }

    /// Checks the incarnation of a sender, and records it if the sender is a member: other senders
    /// must not make the map grow.
    ///
    /// Responses of a superseded incarnation acknowledge entries that the current one may lack
    /// (etcd and openraft had defects of this kind). A later incarnation than the pinned one has
    /// lost the vote and the entries of that one: it is refused until a configuration admits it.
    ///
    /// # Errors
    /// When the incarnation is superseded, or not admitted.
    #[inline]
    pub(crate) fn record(
        &mut self,
        message: &Message,
        membership: &Membership,
        last_log: LogId,
        had_leader: bool,
    ) -> Result<IncarnationChange, MessageRefusal> {
        let (peer, sender) = (message.from, message.from_incarnation);
        let (current, pinned) = (self.current(peer), membership.incarnation(peer));
        let configuration = sender_configuration(message, last_log);
        // A successor may have a lower number than its predecessor.
        let may_be_admitted =
            pinned == Some(sender) || configuration == SenderConfiguration::MayBeLater;
        if let Some(current) = current.filter(|&current| current > sender && !may_be_admitted) {
            return Err(MessageRefusal::SupersededSender { sender, current });
        }
        // Until the first leader, voters acknowledge nothing.
        // Also if an earlier request of this incarnation was accepted: that does not admit it.
        let is_other_voter =
            |met: &Incarnation| *met != sender && had_leader && membership.is_voter(peer);
        let admitted = pinned.or_else(|| current.filter(is_other_voter));
        match (admitted, configuration) {
            (Some(admitted), SenderConfiguration::NotLater) if admitted != sender => {
                return Err(MessageRefusal::SenderNotAdmitted { sender, admitted });
            }
            (Some(_) | None, _) => {}
        }
        if current == Some(sender) {
            return Ok(IncarnationChange::None);
        }
        if membership.contains(peer) {
            self.current.insert(peer, sender);
        }
        match current {
            Some(_) => Ok(IncarnationChange::Superseded),
            None => Ok(IncarnationChange::None),
        }
    }

    /// The peers whose incarnation changes when this configuration comes into force: what their
    /// predecessors acknowledged does not count.
    pub(crate) fn superseded_by(&self, membership: &Membership) -> Vec<NodeId> {
        let pinned = membership.nodes.keys().filter_map(|&node| {
            let (current, pinned) = (self.current(node)?, membership.incarnation(node)?);
            (current != pinned).then_some(node)
        });
        pinned.collect()
    }

    /// The incarnation of each member that is known and not pinned yet, this node's included.
    pub(crate) fn to_pin(
        &self,
        own: Identity,
        membership: &Membership,
    ) -> Vec<(NodeId, Incarnation)> {
        let unpinned = membership.members().into_iter().filter_map(|member| {
            let known =
                if member == own.node { Some(own.incarnation) } else { self.current(member) };
            known.filter(|_| membership.incarnation(member).is_none()).map(|known| (member, known))
        });
        unpinned.collect()
    }

    /// This configuration is in force: the incarnations that it pins count, and those of other
    /// nodes are removed.
    pub(super) fn on_membership(&mut self, membership: &Membership) {
        self.current.retain(|&node, _| membership.contains(node));
        for (&node, info) in &membership.nodes {
            if let Some(pinned) = info.incarnation {
                self.current.insert(node, pinned);
            }
        }
    }
}

/// Whether the sender of a message may have a later configuration than this node.
///
/// A candidate may if its log is more up to date, and a leader if its term is later than the
/// last entry here: then this log lacks the first entry of its term, and perhaps a configuration
/// before that. A response that counts in a quorum depends on no configuration but that of its
/// receiver.
fn sender_configuration(message: &Message, last: LogId) -> SenderConfiguration {
    let may_be_later = match message.body() {
        Body::PreVote(request) => request.last_log > last,
        Body::RequestVote(request) => request.last_log > last,
        Body::AppendEntries(_)
        | Body::InstallSnapshot(_)
        | Body::TimeoutNow(_)
        | Body::ReadIndexResponse(_)
        | Body::ProposeResponse(_) => message.term() > last.term,
        Body::PreVoteResponse(_)
        | Body::RequestVoteResponse(_)
        | Body::AppendEntriesResponse(_)
        | Body::TimeoutNowResponse(_)
        | Body::ReadIndex(_)
        | Body::Propose(_) => false,
    };
    if may_be_later { SenderConfiguration::MayBeLater } else { SenderConfiguration::NotLater }
}
