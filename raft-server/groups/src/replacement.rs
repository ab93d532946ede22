//! Replaces a member by a member on another host, for the move of a shard and for a decommission.
//!
//! The successor joins as a learner and catches up. One change then gives it the vote and the priority of the old member,
//! and removes the old member. Between two changes, a group would have a larger quorum and tolerate no more failures.
//!
//! Each step follows from the membership, and its caller names the version of that membership. So nothing is stored, and
//! any member continues after a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{
    GroupId, Incarnation, LogIndex, MemberInfo, Membership, MembershipChange, NodeId, Priority,
    ProgressStatus, Status,
};
use tokio::time::Instant;

use crate::parts::Parts;
use crate::slots::Position;
use crate::watch::first_voter;

/// What one host remembers between the steps of a replacement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replacement {
    round: Option<Round>,
    /// There is one attempt: a transfer that fails holds up writes, and a priority can bring the leadership back.
    has_transferred: bool,
}

/// The member that takes the place of the old member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Successor {
    pub(crate) node: NodeId,
    pub(crate) votes: bool,
    /// `None` if the leader pins the first incarnation that responds.
    pub(crate) incarnation: Option<Incarnation>,
}

/// What the caller does next.
#[derive(Debug)]
pub(crate) enum Next {
    /// Ask this successor for its position, and come back within an election timeout.
    Probe(NodeId),
    /// `None` lets the leader choose.
    Transfer(Option<NodeId>),
    Change(MembershipChange),
}

/// A successor has caught up when its log gets through a round within an election timeout (thesis §4.2.1).
///
/// Under overload no state machine keeps up with the log, and the successor's never gains on the others. So it only has to
/// reach a *target*: the end of the first round that its log gets through while it applies entries. The target moves on only
/// after a round in which neither has advanced, as during another snapshot.
#[derive(Clone, Copy, Debug)]
struct Round {
    node: NodeId,
    end: Position,
    began: Instant,
    /// The most that the successor is known to have applied.
    applied: LogIndex,
    has_target: bool,
    keeps_target: bool,
}

impl Replacement {
    /// The next step for a membership that is not joint. Without a successor the member is only removed.
    pub(crate) fn next(
        &mut self,
        parts: &Parts,
        (group, raft): (GroupId, &Status),
        from: NodeId,
        to: Option<Successor>,
    ) -> Next {
        if let Some(to) = to {
            if let Some(change) = admission(&raft.membership, from, to) {
                return Next::Change(change);
            }
            let reached = position_of(parts, group, raft, to.node);
            let log = (raft.commit_index_seen, raft.membership_version);
            // A new leader may not have met the successor, and would give the vote to any disk with its id.
            let is_pinned = raft.membership.incarnation(to.node).is_some();
            let time_max = parts.settings.election_timeout_min;
            if !(self.has_caught_up(to.node, reached, log, time_max) && is_pinned) {
                return Next::Probe(to.node);
            }
        }
        if raft.leader == Some(from)
            && !self.has_transferred
            && let Some(leader) = next_leader(parts, group, raft)
        {
            self.has_transferred = true;
            return Next::Transfer(Some(leader).filter(|_| raft.node == from));
        }
        Next::Change(match to {
            Some(to) => exchange(&raft.membership, from, to),
            None => MembershipChange::Remove { node: from },
        })
    }

    fn has_caught_up(
        &mut self,
        node: NodeId,
        reached: Position,
        (committed, membership_version): (LogIndex, LogIndex),
        time_max: Duration,
    ) -> bool {
        self.round.take_if(|it| it.node != node);
        if let Some(round) = self.round.as_mut().filter(|it| it.began.elapsed() <= time_max) {
            let is_stored = reached.stored >= round.end.stored;
            round.has_target |= is_stored && reached.applied > LogIndex::ZERO;
            round.keeps_target |=
                round.has_target && (is_stored || reached.applied > round.applied);
            round.applied = round.applied.max(reached.applied);
            // It may have been removed and added again during the round. Until it has that addition, its host may delete it.
            let knows_membership = reached.stored >= membership_version;
            return is_stored && knows_membership && reached.applied >= round.end.applied;
        }
        let committed = committed.max(membership_version);
        // The answer is older than the new round, and its host may have failed since.
        let kept = self.round.filter(|it| it.keeps_target);
        let target = kept.map_or(committed, |it| it.end.applied);
        self.round = Some(Round {
            node,
            end: Position { stored: committed, applied: target },
            began: Instant::now(),
            applied: kept.map_or(LogIndex::ZERO, |it| it.applied),
            has_target: kept.is_some(),
            keeps_target: false,
        });
        false
    }
}

/// The change that lets the successor receive the log, unless it does.
fn admission(membership: &Membership, from: NodeId, to: Successor) -> Option<MembershipChange> {
    let Successor { node, incarnation, .. } = to;
    if membership.contains(node) {
        let other = incarnation.filter(|&it| membership.incarnation(node) != Some(it));
        return other.map(|incarnation| MembershipChange::Replace { node, incarnation });
    }
    let info =
        MemberInfo { incarnation, priority: membership.priority(from), ..MemberInfo::default() };
    let info = if membership.is_witness(from) { info.into_witness() } else { info };
    Some(MembershipChange::AddLearner { node, info })
}

/// The successor may vote already: a leader of release 0.1.3 promotes it before it removes the old member.
fn exchange(membership: &Membership, from: NodeId, to: Successor) -> MembershipChange {
    let (mut voters, mut learners) = (membership.voters.clone(), membership.learners.clone());
    voters.remove(&from);
    learners.remove(&from);
    if to.votes {
        voters.extend(learners.take(&to.node));
    }
    // A learner that an operator has prepared keeps its priority, unless the old member was given one.
    let (priority, mut nodes) = (membership.priority(from), BTreeMap::new());
    if priority != Priority::DEFAULT {
        let info = membership.nodes.get(&to.node).cloned().unwrap_or_default();
        nodes.insert(to.node, MemberInfo { priority, ..info });
    }
    MembershipChange::Set { voters, learners, nodes }
}

/// What the successor has answered since the last call, and what this member knows of its log.
fn position_of(parts: &Parts, group: GroupId, raft: &Status, node: NodeId) -> Position {
    if node == raft.node {
        return Position { stored: raft.persisted_index, applied: raft.applied_index };
    }
    let Position { stored, applied } = parts.watcher.slots.take_answer(group, node);
    // For a quorum only what reaches the leader counts. A host of release 0.1.3 states only what it has applied.
    let matched = raft.progress.get(&node).map(|it| it.match_index);
    Position { stored: matched.unwrap_or_else(|| stored.max(applied)), applied }
}

/// The preferred one of the other voters that can take over at once. Only a leader knows whether they keep up.
fn next_leader(parts: &Parts, group: GroupId, raft: &Status) -> Option<NodeId> {
    let keeps_up = |it: &ProgressStatus| it.is_caught_up || it.match_index == raft.last_log.index;
    first_voter(group, &raft.membership, |voter| {
        raft.leader != Some(voter)
            && parts.accepts_load(voter)
            && (voter == raft.node || parts.could_win(voter, &raft.membership))
            && raft.progress.get(&voter).is_none_or(keeps_up)
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Whether a successor has caught up that answers so after each round has begun. 100 entries are committed in a round.
    async fn rounds<const N: usize>(answers: [(u64, u64); N]) -> [bool; N] {
        let (mut replacement, mut verdicts) = (Replacement::default(), [false; N]);
        for ((round, verdict), (stored, applied)) in (1..).zip(&mut verdicts).zip(answers) {
            let reached = Position { stored: LogIndex(stored), applied: LogIndex(applied) };
            let log = (LogIndex(100 * round), LogIndex(1));
            let mut look = || replacement.has_caught_up(NodeId(4), reached, log, TIMEOUT);
            assert!(!look(), "an answer from before the round counts");
            *verdict = look();
            advance(2 * TIMEOUT).await;
        }
        verdicts
    }

    #[tokio::test(start_paused = true)]
    async fn log_has_to_keep_up_and_the_state_machine_has_to_reach_the_first_round() {
        assert_eq!(rounds([(100, 1), (200, 50), (300, 100)]).await, [false, false, true]);
        // As after a snapshot that has taken long.
        let answers = [(0, 0), (100, 100), (300, 150), (400, 300)];
        assert_eq!(rounds(answers).await, [false, false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn entries_that_arrive_during_a_restore_have_to_be_applied() {
        let answers = [(100, 0), (200, 0), (300, 100), (400, 300)];
        assert_eq!(rounds(answers).await, [false, false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn successor_that_is_added_again_during_a_round_has_to_store_that_addition() {
        let mut replacement = Replacement::default();
        let mut look = |stored, committed, version| {
            let reached = Position { stored: LogIndex(stored), applied: LogIndex(stored) };
            let log = (LogIndex(committed), LogIndex(version));
            replacement.has_caught_up(NodeId(4), reached, log, TIMEOUT)
        };
        assert_eq!([look(0, 10, 10), look(11, 12, 12), look(12, 12, 12)], [false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn late_round_keeps_the_target_of_a_state_machine_that_advances() {
        assert_eq!(rounds([(100, 1), (150, 50), (300, 100)]).await, [false, false, true]);
    }
}
