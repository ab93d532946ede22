//! What the leader of a shard does next for its move. The [`Replacement`] changes the membership.

use raft_core::{Incarnation, LogIndex, NodeId, Status, Term};
use serde::{Deserialize, Serialize};

use super::shard::Shard;
use crate::replacement::{Replacement, Successor};

/// What a member remembers of the move in progress. It can do without, as after a restart.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Mover {
    pub(super) replacement: Replacement,
    begun: Option<Begun>,
    /// The term in which it leads, and an entry of that term.
    leadership: Option<(Term, LogIndex)>,
}

/// The membership at the beginning of a move. An operator may change it meanwhile, so it is stored beside the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Begun {
    moves_voter: bool,
    voters: usize,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Goal {
    End,
    /// Removes this member, in favour of a successor if there is one.
    Replace(NodeId, Option<Successor>),
}

impl Begun {
    /// `None` unless the last change of this description has begun a move.
    pub(super) fn of(shard: &Shard) -> Option<Self> {
        let from = shard.moving().filter(|_| shard.version == shard.since.index)?.from;
        Some(Self { moves_voter: shard.is_voter(from), voters: voters(shard) })
    }
}

impl Mover {
    /// What it remembers once it has applied this description. `None` unless the shard moves a member.
    /// Release 0.1.3 has not stored the beginning.
    pub(super) fn after(
        known: Option<Box<Self>>,
        shard: &Shard,
        stored: Option<Begun>,
    ) -> Option<Box<Self>> {
        shard.moving()?;
        let begun = stored.or_else(|| Begun::of(shard));
        known.or_else(|| Some(Box::new(Self { begun, ..Self::default() })))
    }

    /// Whether a leader has applied the membership in force, and all entries of earlier leaders, which may have ended the
    /// move. A read barrier would wait for all commands before each step, and an overloaded shard always has some.
    pub(super) fn is_informed(&mut self, shard: &Shard, raft: &Status) -> bool {
        self.leadership.take_if(|(term, _)| *term != raft.term);
        let known = if shard.since.term == raft.term { shard.since } else { raft.last_log };
        let (_, own) = *self.leadership.get_or_insert((raft.term, known.index));
        raft.applied_index >= own.max(raft.membership_version)
    }

    /// `None` while the move waits for its destination, or for the end of a joint membership.
    pub(super) fn goal(&self, shard: &Shard, destination: Option<Incarnation>) -> Option<Goal> {
        let it = shard.moving().filter(|_| !shard.is_joint)?;
        let (from, to) = (it.from, it.to);
        if it.is_aborted {
            // An operator may have made the destination the only voter.
            let is_needed = shard.is_voter(to) && voters(shard) == 1;
            let undoes = it.adds && shard.has(to) && shard.has(from) && !is_needed;
            return Some(if undoes { Goal::Replace(to, None) } else { Goal::End });
        }
        let votes = shard.is_voter(from) || self.begun.is_some_and(|it| it.moves_voter);
        let is_complete = !shard.has(from) && shard.has(to) && (shard.is_voter(to) || !votes);
        // A host of release 0.1.3 also begins a move to a voter.
        let loses_voter = shard.is_voter(from)
            && shard.is_voter(to)
            && self.begun.is_some_and(|it| voters(shard) <= it.voters);
        if is_complete || loses_voter {
            return Some(Goal::End);
        }
        let successor = Successor { node: to, votes, incarnation: Some(destination?) };
        Some(Goal::Replace(from, Some(successor)))
    }
}

fn voters(shard: &Shard) -> usize {
    shard.members().filter(|&it| shard.is_voter(it)).count()
}

#[cfg(test)]
mod tests {
    use raft_core::{GroupId, LogId, Membership};

    use super::super::keys::KeyRange;
    use super::super::steps::{Operation, Step, after_membership, after_step};
    use super::*;

    const DESTINATION: Option<Incarnation> = Some(Incarnation(1));

    fn members(voters: &[u64], learners: &[u64]) -> Membership {
        let learners = learners.iter().copied().map(NodeId).collect();
        Membership { learners, ..Membership::of_voters(voters.iter().copied().map(NodeId)) }
    }

    /// The goals of a move from host 3 to host 4 once it has these members: at a leader that has stored its beginning, and at a
    /// leader whose record is of release 0.1.3.
    fn goals(first: &Membership, now: &Membership) -> [Goal; 2] {
        let id = |index| LogId::new(Term(1), LogIndex(index));
        let idle =
            Shard { history: Some(1), ..Shard::new(GroupId(1), KeyRange::default(), id(5), first) };
        let begin = Step::Begin(idle.version, Operation::Move { from: NodeId(3), to: NodeId(4) });
        let begun = after_step(&idle, &begin, id(6)).unwrap();
        let shard = after_membership(&begun, now, id(7));
        [Begun::of(&begun), None].map(|stored| {
            Mover::after(None, &shard, stored).unwrap().goal(&shard, DESTINATION).unwrap()
        })
    }

    const fn replaces(votes: bool) -> Goal {
        let successor = Successor { node: NodeId(4), votes, incarnation: DESTINATION };
        Goal::Replace(NodeId(3), Some(successor))
    }

    #[test]
    fn move_that_has_reached_four_voters_goes_on() {
        let goals = goals(&members(&[1, 2, 3], &[]), &members(&[1, 2, 3, 4], &[]));
        assert_eq!(goals, [replaces(true), replaces(true)]);
    }

    /// Each release must apply the step alike, so only the leader can refuse.
    #[test]
    fn move_to_a_voter_begins_and_ends_without_a_change() {
        let voters = members(&[1, 3, 4], &[]);
        assert_eq!(goals(&voters, &voters)[0], Goal::End);
    }

    #[test]
    fn aborted_move_removes_its_destination_unless_that_is_the_only_voter() {
        let id = |index| LogId::new(Term(1), LogIndex(index));
        let first = Shard::new(GroupId(1), KeyRange::default(), id(5), &members(&[3], &[]));
        let idle = Shard { history: Some(1), ..first };
        let begin = Step::Begin(idle.version, Operation::Move { from: NodeId(3), to: NodeId(4) });
        let begun = after_step(&idle, &begin, id(6)).unwrap();
        let aborted = after_step(&begun, &Step::Abort(id(6).index), id(7)).unwrap();
        let goal = |now| Mover::default().goal(&after_membership(&aborted, &now, id(8)), None);
        assert_eq!(goal(members(&[3], &[4])), Some(Goal::Replace(NodeId(4), None)));
        assert_eq!(goal(members(&[4], &[3])), Some(Goal::End));
    }

    #[test]
    fn move_of_a_learner_ends_with_a_learner_also_after_a_restart() {
        let first = members(&[1, 2], &[3]);
        assert_eq!(goals(&first, &members(&[1, 2], &[3, 4])), [replaces(false), replaces(false)]);
        assert_eq!(goals(&first, &members(&[1, 2], &[4])), [Goal::End, Goal::End]);
    }

    #[test]
    fn successor_gets_the_vote_that_the_old_member_has_lost_or_gained_meanwhile() {
        let (voter, learner) = (members(&[1, 2, 3], &[4]), members(&[1, 2], &[3, 4]));
        let removed = members(&[1, 2], &[4]);
        for (first, now) in [(&voter, &learner), (&voter, &removed), (&learner, &voter)] {
            assert_eq!(goals(first, now)[0], replaces(true));
        }
    }
}
