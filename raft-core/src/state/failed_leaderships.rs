//! Voters that were to lead and did not, or not for long.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::config::Config;
use crate::membership::Membership;
use crate::recorded::recorded;
use crate::types::{NodeId, Timestamp};

/// More failures do not count.
const FAILURES_MAX: u32 = 6;

/// A voter must be preferred for this many election timeouts before it is to lead, so that one that
/// comes and goes does not disturb the cluster.
const STABLE_TIMEOUTS: u32 = 10;

/// A voter that has led for this many election timeouts is one that can lead.
const LONG_TIMEOUTS: u32 = 100;

/// What a node has seen of the leaders of its cluster. It outlasts the leaderships: the next leader
/// does not let a voter lead because of its priority as soon as the one before did.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedLeaderships {
    /// The leader that was known last, and since when.
    leader: Option<(NodeId, Timestamp)>,
    /// The voter that campaigns because the leader requested it.
    successor: Option<NodeId>,
    /// The failures of each voter since it last led for long.
    failures: BTreeMap<NodeId, u32>,
}

recorded!(FailedLeaderships { leader, successor, failures });

impl FailedLeaderships {
    /// The leader gives its leadership up for this voter, which may fail to win it.
    pub(crate) const fn on_successor(&mut self, voter: NodeId) {
        self.successor = Some(voter);
    }

    /// The voter was to lead and does not.
    pub(crate) fn record(&mut self, voter: NodeId) {
        let failures = self.failures.entry(voter).or_default();
        *failures = failures.saturating_add(1).min(FAILURES_MAX);
    }

    /// A leader is known. A long leadership makes up for all failures. A shorter one that
    /// a voter of a lower priority succeeds is a failure.
    pub(super) fn on_leader(
        &mut self,
        leader: NodeId,
        membership: &Membership,
        now: Timestamp,
        config: &Config,
    ) {
        let long = config.election_timeout_min.saturating_mul(LONG_TIMEOUTS);
        let successor = self.successor.take();
        if let Some(failed) = successor.filter(|&successor| successor != leader) {
            self.record(failed);
        }
        match self.leader {
            Some((previous, _)) if previous == leader => return,
            Some((previous, since)) if now.since(since) >= long => {
                self.failures.remove(&previous);
            }
            Some((previous, _)) => {
                let was_preferred = membership.priority(previous) > membership.priority(leader);
                if was_preferred && successor.is_none() {
                    self.record(previous);
                }
            }
            None => {}
        }
        self.failures.retain(|voter, _| membership.voters.contains(voter));
        self.leader = Some((leader, now));
    }

    /// The failures of a voter since it last led for long.
    pub(crate) fn of(&self, voter: NodeId) -> u32 {
        self.failures.get(&voter).copied().unwrap_or_default()
    }

    /// How long a voter is preferred before the leader gives way to it. The time doubles with each
    /// failure of this voter to lead, up to 64 times: every further one would cost the cluster another
    /// leader.
    pub(crate) fn time_until_preferred_leads(&self, voter: NodeId, config: &Config) -> Duration {
        let stable = config.election_timeout_min.saturating_mul(STABLE_TIMEOUTS);
        stable.saturating_mul(1 << self.of(voter))
    }
}
