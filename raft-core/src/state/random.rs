//! What a node chooses at random: the times of its campaigns, and the ids of its requests.

use alloc::collections::BTreeSet;
use core::time::Duration;

use crate::config::Config;
use crate::membership::{Membership, Priority};
use crate::prng::Prng;
use crate::recorded::recorded;
use crate::types::{ForwardingId, NodeId, ReadIndexId, Timestamp};

/// How often a node campaigns soon after a failed campaign, before the next election timeout.
const EARLY_CAMPAIGNS_MAX: u32 = 3;

/// A node waits for at most this many higher priorities, so that an election takes a bounded time.
const HIGHER_PRIORITIES_MAX: usize = 3;

/// The only source of random numbers in a node. The order of the draws is a part of a recorded run.
#[derive(Clone, Debug)]
pub(crate) struct RandomChoices {
    prng: Prng,
    /// How often this node campaigned soon after a failed campaign, since it last waited for an
    /// election timeout.
    early_campaigns: u32,
}

recorded!(RandomChoices { prng, early_campaigns });

/// What the time of a campaign depends on, besides a random number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElectionTiming {
    now: Timestamp,
    election_timeout_min: Duration,
    heartbeat_interval: Duration,
    pre_vote: bool,
    /// No campaign begins before this time.
    vote_withheld_until: Timestamp,
    /// How much longer this node waits than the voters of the highest priority.
    deferral: Duration,
}

impl RandomChoices {
    pub(super) const fn new(seed: u64) -> Self {
        Self { prng: Prng::new(seed), early_campaigns: 0 }
    }

    /// A leader is known: the next failed campaign is the first one.
    pub(super) const fn on_leader(&mut self) {
        self.early_campaigns = 0;
    }

    /// A random election timeout from now on, in `[min, 2 * min)` (Raft §5.2), and not within the
    /// time in which a leader may have a lease.
    pub(crate) fn draw_election_deadline(&mut self, timing: ElectionTiming) -> Timestamp {
        let min = timing.election_timeout_min;
        let extra = self.below(min);
        timing.now.after(min).max(timing.vote_withheld_until).after(extra)
    }

    /// When a follower campaigns without contact with a leader. A voter of a lower priority than
    /// others waits longer, so that they campaign before it.
    pub(crate) fn draw_campaign_deadline(&mut self, timing: ElectionTiming) -> Timestamp {
        self.draw_election_deadline(timing).after(timing.deferral)
    }

    /// When a node campaigns again whose campaign failed for a reason that may soon be gone: a voter
    /// had contact with the leader up to a heartbeat interval later than this node, or was in a later
    /// term. `None` if this has happened several times since the last election timeout.
    ///
    /// Without pre-vote a campaign ends the leadership of a later term, if there is one: that leader
    /// has the time for a heartbeat first.
    pub(crate) fn draw_early_campaign(&mut self, timing: ElectionTiming) -> Option<Timestamp> {
        if self.early_campaigns >= EARLY_CAMPAIGNS_MAX {
            self.early_campaigns = 0;
            return None;
        }
        self.early_campaigns += 1;
        let heartbeat = timing.heartbeat_interval;
        let shortest = if timing.pre_vote { heartbeat / 2 } else { heartbeat * 3 / 2 };
        let extra = self.below(heartbeat / 2);
        Some(timing.now.max(timing.vote_withheld_until).after(shortest).after(extra))
    }

    /// When a follower campaigns that has lost its connection to the leader: a leader that connects
    /// again has a heartbeat interval to do so.
    pub(crate) fn draw_campaign_without_connection(&mut self, timing: ElectionTiming) -> Timestamp {
        let min = timing.election_timeout_min;
        let earliest = timing.now.after(timing.heartbeat_interval);
        let extra = self.below(min / 2);
        earliest.max(timing.vote_withheld_until).after(extra).after(timing.deferral)
    }

    /// A number for a request for the read index. Random, so that it differs from the numbers that
    /// this node drew before a restart.
    pub(crate) const fn draw_read_index_id(&mut self) -> ReadIndexId {
        ReadIndexId(self.prng.next_u64())
    }

    /// Identifies what this node forwards to one leader. Random for the same reason.
    pub(crate) const fn draw_forwarding_id(&mut self) -> ForwardingId {
        ForwardingId(self.prng.next_u64())
    }

    /// A random duration below `bound`.
    fn below(&mut self, bound: Duration) -> Duration {
        let nanos = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.prng.below(nanos))
    }
}

impl ElectionTiming {
    #[inline]
    pub(super) fn new(
        config: &Config,
        membership: &Membership,
        vote_withheld_until: Timestamp,
        now: Timestamp,
    ) -> Self {
        let higher = higher_priorities(membership, config.identity.node);
        Self {
            now,
            election_timeout_min: config.election_timeout_min,
            heartbeat_interval: config.heartbeat_interval,
            pre_vote: config.pre_vote,
            vote_withheld_until,
            deferral: config.election_timeout_min.saturating_mul(higher),
        }
    }
}

/// How many different priorities above that of this node the voters have, three at most.
fn higher_priorities(membership: &Membership, node: NodeId) -> u32 {
    // A follower asks at each append, and few clusters have priorities.
    if membership.nodes.values().all(|info| info.priority == Priority::DEFAULT) {
        return 0;
    }
    let own = membership.priority(node);
    let others = membership.voters.iter().map(|&voter| membership.priority(voter));
    let higher: BTreeSet<Priority> = others.filter(|&other| other > own).collect();
    u32::try_from(higher.len().min(HIGHER_PRIORITIES_MAX)).unwrap_or_default()
}
