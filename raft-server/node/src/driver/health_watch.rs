//! What a driver knows of its own health, and of that of the other voters.

use std::time::Duration;

use raft_core::{LogIndex, Node, NodeId, RoleKind, Timestamp};

use crate::mailbox::HealthMessage;
use crate::observation::health::Health;

/// A leader that has committed none of its entries for so many election timeouts reports that. One without a quorum has
/// stepped down by then.
const COMMIT_TIMEOUTS_MAX: u32 = 3;

/// The health of this node, and what it knows of the health of the others.
#[derive(Debug, Default)]
pub(super) struct HealthWatch {
    pub(super) own: Health,
    /// While the state machine has work: its count of steps, and since when that has not changed.
    pub(super) waiting: Option<(u64, Timestamp)>,
    /// The commit index, and since when this node has led and waited for a higher one.
    uncommitted: (LogIndex, Timestamp),
    pub(super) next_space_check: Timestamp,
    /// The last message of each member, and its time.
    heard: Vec<(NodeId, HealthMessage, Timestamp)>,
    /// When this node may tell the others again, as a follower or as a leader.
    pub(super) next_telling: Timestamp,
    /// While this node leads and a healthier voter exists.
    pub(super) giving_way: Option<Box<GivingWay>>,
    pub(super) withdrawal: Option<Box<Withdrawal>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct GivingWay {
    /// When the healthier voter was found, or the last transfer began.
    pub(super) since: Timestamp,
    pub(super) transfers: u32,
}

/// Exists from the first search of a leader that serves nobody until it has served again.
#[derive(Debug, Default)]
pub(super) struct Withdrawal {
    pub(super) next_search: Timestamp,
    /// The other voters that could elect a leader and store its entries, as far as the last search has shown.
    pub(super) voters: Vec<NodeId>,
    /// The end of the last withdrawal, if this node has not recovered since.
    pub(super) until: Timestamp,
    /// The commit index at the last search.
    pub(super) commit: LogIndex,
    pub(super) cause: Cause,
    /// The withdrawals that have not helped.
    pub(super) failures: u32,
}

/// Why a leader serves nobody.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Cause {
    #[default]
    NoCommits,
    HungMachine,
    LowOnSpace,
}

impl HealthWatch {
    /// Whether this leader is to give way, or may have to. A group must not fall asleep before that.
    pub(super) fn gives_way(&self, core: &Node) -> bool {
        self.giving_way.is_some() || self.own == Health::Stalled && core.role() == RoleKind::Leader
    }

    /// For how long the state machine has had work and made no progress.
    pub(super) fn stalled_for(&self, now: Timestamp) -> Duration {
        self.waiting.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    pub(super) fn watch_commits(&mut self, core: &Node, now: Timestamp, has_paused: bool) {
        let commit = core.commit_index();
        let waits = commit < core.last_log().index && core.role() == RoleKind::Leader;
        if !waits || has_paused || commit != self.uncommitted.0 {
            self.uncommitted = (commit, now);
        }
    }

    /// Whether this node has led for a while without committing any of its entries.
    pub(super) fn is_commit_stalled(&self, core: &Node, now: Timestamp) -> bool {
        let (index, since) = self.uncommitted;
        index == core.commit_index()
            && now.since(since) >= core.election_timeout_min().saturating_mul(COMMIT_TIMEOUTS_MAX)
    }

    /// At a leader whose entries are not committed: the voters that have said that they are low on space.
    pub(super) fn stalled_commit(&self, core: &Node, now: Timestamp) -> Option<Vec<NodeId>> {
        let is_low = |&it: &NodeId| {
            self.heard_from(it, core, now) == Some(HealthMessage::Own(Health::LowOnSpace))
        };
        self.is_commit_stalled(core, now)
            .then(|| core.membership().voters.iter().copied().filter(is_low).collect())
    }

    pub(super) fn on_heard(
        &mut self,
        from: NodeId,
        said: HealthMessage,
        core: &Node,
        now: Timestamp,
    ) {
        self.heard.retain(|&(node, ..)| node != from && core.membership().contains(node));
        self.heard.push((from, said, now));
    }

    /// What a member has said within the last election timeout.
    fn heard_from(&self, node: NodeId, core: &Node, now: Timestamp) -> Option<HealthMessage> {
        let (_, message, at) = self.heard.iter().find(|(from, ..)| *from == node)?;
        (now.since(*at) < core.election_timeout_min()).then_some(*message)
    }

    /// Whether half a heartbeat interval has passed since this last returned true.
    pub(super) fn may_tell(&mut self, core: &Node, now: Timestamp) -> bool {
        let is_due = now >= self.next_telling;
        if is_due {
            self.next_telling = now.after(core.config().heartbeat_interval / 2);
        }
        is_due
    }

    /// At a leader: the best health of the other voters that keep up with the log, if any does.
    pub(super) fn best_of_others(&self, core: &Node, now: Timestamp) -> Option<Health> {
        let progress = core.status().progress;
        let voters = core.membership().full_voters();
        let keeping_up = voters.filter(|it| progress.get(it).is_some_and(|it| it.is_caught_up));
        keeping_up.map(|it| self.health_of(it, core, now)).min()
    }

    /// At a leader: a voter that says nothing is healthy.
    pub(super) fn health_of(&self, voter: NodeId, core: &Node, now: Timestamp) -> Health {
        match self.heard_from(voter, core, now) {
            Some(HealthMessage::Own(health)) => health,
            Some(HealthMessage::Best(_) | HealthMessage::Search(_)) | None => Health::Healthy,
        }
    }

    /// At a follower: whether it leaves the leadership to a healthier voter, which may be the leader.
    pub(super) fn declines(&self, leader: NodeId, core: &Node, now: Timestamp) -> bool {
        let best = match self.heard_from(leader, core, now) {
            Some(HealthMessage::Best(best)) => best,
            Some(HealthMessage::Own(_) | HealthMessage::Search(_)) | None => Health::Healthy,
        };
        self.own > best || self.own == Health::Leaving
    }
}
