//! What the configurations in the log make of this node, and which candidates they admit.

use super::first_state::is_before_first_leader;
use super::memberships::Memberships;
use crate::config::{Config, FirstElection};
use crate::log::Log;
use crate::membership::{Membership, Participation};
use crate::types::{LogId, LogIndex, NodeId};

/// Decides who may vote, campaign and be elected. Borrows what these rules depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voting<'a> {
    pub(super) config: &'a Config,
    pub(super) log: &'a Log,
    pub(super) memberships: &'a Memberships,
    /// The configuration in force.
    pub(super) membership: &'a Membership,
    pub(super) commit: LogIndex,
    pub(super) has_rules_of_format_3: bool,
}

impl Voting<'_> {
    /// The part of this node in the cluster.
    pub(crate) fn participation(&self) -> Participation {
        let (membership, id) = (self.membership, self.id());
        let incarnation = self.config.identity.incarnation;
        match membership.incarnation(id) {
            Some(admitted) if admitted != incarnation => {
                return Participation::NotAdmitted { admitted };
            }
            Some(_) | None => {}
        }
        if membership.is_voter(id) {
            Participation::Voter
        } else if membership.contains(id) {
            Participation::Learner
        } else if self.memberships.named_before(id)
            && self.memberships.since(self.commit).all(|membership| !membership.contains(id))
        {
            Participation::Removed
        } else {
            Participation::NotAMember
        }
    }

    /// Whether the configuration in force admits this incarnation of the node, or does not name
    /// one. Otherwise it does not campaign, and votes only for candidates that may hold a later
    /// configuration: it has lost the vote and the entries that the admitted one has acknowledged.
    pub(crate) fn is_admitted(&self) -> bool {
        match self.participation() {
            Participation::NotAdmitted { .. } => false,
            Participation::Voter
            | Participation::Learner
            | Participation::Removed
            | Participation::NotAMember => true,
        }
    }

    /// Whether this node may start an election as a voter.
    ///
    /// A voter whose removal is not committed may: it may be the only node that can become the
    /// leader, since the others lack the entry that removes it (thesis §4.2.2). It does not count
    /// itself then. A node that knows that its removal is committed may not.
    pub(crate) fn may_campaign(&self) -> bool {
        self.memberships.since(self.commit).any(|it| it.is_voter(self.id())) && self.is_admitted()
    }

    /// Whether the vote with which this node may campaign is its own. That of a predecessor lets it spread the entry of its
    /// admission. But it needs pre-votes then, or it could win the term that its predecessor has led.
    pub(crate) fn has_own_vote(&self) -> bool {
        self.memberships.is_voter_from(self.commit, self.id(), self.config.identity.incarnation)
    }

    /// Whether the nodes for which `agrees` returns true can elect this node: a quorum (Raft §5.2) and,
    /// if [`FirstElection::EveryVoter`] requires it, every voter.
    pub(crate) fn can_elect(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        let membership = self.membership;
        membership.is_quorum(&agrees)
            && (!self.needs_every_voter() || membership.voters.iter().copied().all(agrees))
    }

    /// Whether this node needs every vote: its log has no entry, as in a new cluster or after the loss of its store, or it
    /// [awaits the pins](Self::awaits_pins).
    pub(crate) fn needs_every_voter(&self) -> bool {
        self.awaits_pins()
            || self.config.first_election == FirstElection::EveryVoter
                && is_before_first_leader(self.log, self.memberships)
    }

    /// Whether the log lacks the entry in which a first leader that needs every vote pins the founders. Until then this
    /// node cannot tell a founder from its successor, which lacks the entries that the founder has helped to commit. It
    /// may be such a successor itself.
    pub(crate) fn awaits_pins(&self) -> bool {
        let voters = &self.membership.voters;
        self.config.first_election == FirstElection::EveryVoter
            && self.has_rules_of_format_3
            && self.memberships.version() <= LogId::FIRST_STATE.index
            && voters.len() > 1
            && voters.iter().any(|&voter| self.membership.incarnation(voter).is_none())
    }

    /// Whether a voter that loses its disk may have lost something. Until then its successor takes its place: a node that
    /// awaits the pins needs that vote, too.
    pub(crate) fn has_had_leader(&self) -> bool {
        !is_before_first_leader(self.log, self.memberships) && !self.awaits_pins()
    }

    /// Whether this node may vote for a candidate whose log ends with `last_log`.
    ///
    /// The log must be at least as up to date as this one (Raft §5.4.1). If it is more up to date,
    /// the candidate may hold a later configuration that this node lacks. That one may make the
    /// candidate a voter, and may admit this incarnation of the node; the votes of both may be
    /// needed for an election (thesis §4.2.2). If the logs are equal, so are the configurations: a
    /// candidate that is no voter here was removed or never added (hashicorp/raft #526).
    ///
    /// This is safe because a vote decides nothing on its own: the candidate counts it only if its
    /// configuration names this node, in this incarnation, as a voter. A removed node cannot pass for
    /// one that is not known yet: every log that is more up to date than one with a committed removal
    /// contains the removal. An incarnation that is not admitted has lost the votes of its
    /// predecessor, which count for other configurations than its own.
    pub(crate) fn may_vote_for(&self, candidate: NodeId, last_log: LogId) -> bool {
        last_log >= self.log.last()
            && self.is_possible_voter(candidate, last_log)
            && (self.is_admitted() || last_log > self.log.last())
    }

    /// Whether a node whose log ends with `last_log` votes in the configuration in force, or may
    /// vote in a later one that is not in this log.
    pub(crate) fn is_possible_voter(&self, node: NodeId, last_log: LogId) -> bool {
        self.membership.is_voter(node) || last_log > self.log.last()
    }

    /// The first configuration after the commit index by which this node loses its vote. `None` for a
    /// node that votes in the configuration in force: its copies may be needed for a quorum.
    pub(crate) fn vote_lost_at(&self, node: NodeId) -> Option<LogIndex> {
        if self.memberships.is_committed(self.commit) || self.membership.is_voter(node) {
            return None;
        }
        let (mut index, mut later) = self.memberships.at(self.memberships.version())?;
        let mut lost_at = None;
        while index > self.commit
            && let Some((earlier_index, earlier)) = self.memberships.at(index.previous())
        {
            if loses_vote(node, earlier, later) {
                lost_at = Some(index);
            }
            (index, later) = (earlier_index, earlier);
        }
        lost_at
    }

    pub(super) const fn id(&self) -> NodeId {
        self.config.identity.node
    }
}

/// Whether the node votes in the earlier of two consecutive configurations and not in the later one. A
/// new incarnation that the later one admits had no vote.
fn loses_vote(node: NodeId, earlier: &Membership, later: &Membership) -> bool {
    let is_successor = match (earlier.incarnation(node), later.incarnation(node)) {
        (Some(pinned), Some(admitted)) => pinned != admitted,
        (Some(_) | None, None) | (None, Some(_)) => false,
    };
    earlier.is_voter(node) && !later.is_voter(node) && !is_successor
}
