//! What a follower guarantees to a leader with a lease: no vote for another node (thesis §6.4.1).

use crate::config::Config;
use crate::ports::HardState;
use crate::recorded::recorded;
use crate::types::{NodeId, Term, Timestamp};

/// With leases: the time in which this node neither votes nor campaigns, unless the leader requests it.
#[derive(Clone, Debug)]
pub(crate) struct VoteWithholding {
    /// Never falls.
    until: Timestamp,
    /// The leader for which the vote is withheld, if that is known.
    leader: Option<NodeId>,
}

recorded!(VoteWithholding { until, leader });

impl VoteWithholding {
    /// A node that starts withholds its vote: it may have responded to a leader just before it stopped. A
    /// node in term 0 has responded to none.
    pub(super) fn after_start(config: &Config, recovered: HardState, now: Timestamp) -> Self {
        let until = match config.vote_withholding() {
            Some(withholding) if recovered.term > Term(0) => now.after(withholding),
            Some(_) | None => Timestamp(0),
        };
        Self { until, leader: None }
    }

    /// The node has never run before, so it has responded to no leader.
    pub(crate) const fn on_first_start(&mut self) {
        self.until = Timestamp(0);
    }

    /// An append of a leader arrived: with leases, no other node gets the vote of this one within an
    /// election timeout. This outlasts the term: a later one alone is no reason to vote. A shorter
    /// timeout that comes into force does not shorten it.
    pub(crate) fn on_contact(&mut self, leader: Option<NodeId>, config: &Config, now: Timestamp) {
        if let Some(withholding) = config.vote_withholding() {
            self.until = self.until.max(now.after(withholding));
            self.leader = leader;
        }
    }

    /// Whether another leader than this candidate may hold a lease that depends on this node not to vote.
    ///
    /// A leader that campaigns has stepped down before, so its lease has ended. (Another incarnation of it
    /// cannot win: it lacks the entry of its term, which every lease requires to be committed.) If it had to
    /// wait, a voter that does not know of its demotion, and so enters later and later terms, could depose
    /// every leader before it can replicate anything.
    pub(crate) fn applies_to(&self, candidate: NodeId, now: Timestamp) -> bool {
        now < self.until && self.leader != Some(candidate)
    }

    /// When it ends.
    pub(crate) const fn until(&self) -> Timestamp {
        self.until
    }
}
