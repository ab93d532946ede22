//! Whether this node campaigns without a request.

use super::first_state::is_before_first_leader;
use super::restore::Restore;
use super::voting::Voting;
use crate::membership::Priority;
use crate::recorded::recorded;
use crate::types::Timestamp;

/// A node leaves elections to others if its priority requires that, if it has no vote, or while its state
/// machine is restored. In each case it campaigns if no other node may be able to win.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidacy {
    /// When this node last refused a candidate whose log is behind, since a leader was last known.
    needed_at: Option<Timestamp>,
}

recorded!(Candidacy { needed_at });

impl Candidacy {
    /// A candidate lacks entries that this node has. If the other voters lack them too, no one else
    /// can win: the node campaigns whatever its priority is, until a leader is known.
    pub(crate) const fn on_candidate_behind(&mut self, now: Timestamp) {
        self.needed_at = Some(now);
    }

    /// A leader is known.
    pub(super) const fn on_leader(&mut self) {
        self.needed_at = None;
    }

    /// Whether this node campaigns without a request: it may, and its priority permits it.
    pub(crate) fn campaigns(&self, voting: Voting<'_>, now: Timestamp) -> bool {
        (voting.may_campaign() && !self.waits_for_request(voting))
            || self.may_campaign_without_vote(voting, now)
    }

    /// Whether this node may start an election although it has no vote: it refused a candidate just before,
    /// because the log of that one is behind.
    ///
    /// The candidate has a configuration that makes this node a voter. So it may need this vote, while the other
    /// voters refuse each other because of that configuration in its log. If the last leader has failed for good,
    /// and only this node has its entries, no voter can win. This node can: its log is the most up to date one. It
    /// does not count itself, and steps down when its first entry is committed.
    ///
    /// It needs pre-votes even if the settings have none. A quorum then has not voted in the term that it begins: it
    /// cannot have led that term before a loss of its disk.
    pub(crate) fn may_campaign_without_vote(&self, voting: Voting<'_>, now: Timestamp) -> bool {
        let needed_for = voting.config.election_timeout_min.saturating_mul(4);
        self.needed_at.is_some_and(|at| now.since(at) < needed_for)
            && !voting.may_campaign()
            && voting.is_admitted()
    }

    /// Whether this node leaves elections to others, because it could serve nothing as the leader. Not if
    /// it is the only one that can win.
    pub(crate) const fn leaves_elections(&self, restore: &Restore) -> bool {
        restore.is_in_progress() && self.needed_at.is_none()
    }

    /// Whether this node campaigns on request only.
    fn waits_for_request(&self, voting: Voting<'_>) -> bool {
        if voting.config.is_witness() {
            // A full member that lacks its own promotion would never ask for a vote.
            return is_before_first_leader(voting.log, voting.memberships);
        }
        self.needed_at.is_none() && voting.membership.priority(voting.id()) == Priority::NEVER
    }
}
