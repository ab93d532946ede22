//! Which members differ, as far as their digests tell.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::ports::StateDigest;
use raft_core::{LogIndex, Membership, NodeId};
use raft_server_store::DAMAGED_DIGEST;

/// The digests of the members after each entry.
type Rounds = BTreeMap<LogIndex, BTreeMap<NodeId, StateDigest>>;

/// The members that differ in their latest digest, each with its entry. `None` stands for voters of which no majority
/// agrees. Those that are `named` already do not count for a majority: they may have passed their state on.
pub(super) fn judge(
    rounds: &Rounds,
    membership: &Membership,
    named: &BTreeSet<NodeId>,
) -> BTreeMap<Option<NodeId>, LogIndex> {
    let (mut differing, mut judged) = (BTreeMap::new(), BTreeSet::new());
    let voters = Vec::from_iter(membership.full_voters());
    for (&index, round) in rounds.iter().rev().filter(|_| !membership.is_joint()) {
        let round = comparable(round, membership);
        let counts = |node: &&NodeId| !named.contains(*node);
        let of_voters = voters.iter().filter(counts).filter_map(|node| round.get(node).copied());
        let votes: Vec<_> = of_voters.filter(|it| *it != DAMAGED_DIGEST).collect();
        let has_majority =
            |it: &&StateDigest| 2 * votes.iter().filter(|other| other == it).count() > voters.len();
        let agreed = votes.iter().find(has_majority);
        let is_complete = voters.iter().all(|it| round.contains_key(it) && !judged.contains(it));
        if is_complete && agreed.is_none() && votes.iter().any(|it| *it != votes[0]) {
            differing.insert(None, index);
        }
        for (node, digest) in round {
            let differs = digest == DAMAGED_DIGEST || agreed.is_some_and(|it| *it != digest);
            if judged.insert(node) && differs {
                differing.insert(Some(node), index);
            }
        }
    }
    differing
}

/// Whether the latest digest of a member is that of another voter, or it is the only voter.
pub(super) fn is_confirmed(rounds: &Rounds, membership: &Membership, node: NodeId) -> bool {
    let Some(round) = rounds.values().rfind(|round| round.contains_key(&node)) else {
        return false;
    };
    let own = round.get(&node);
    let mut others = membership.full_voters().filter(|voter| *voter != node).peekable();
    own != Some(&DAMAGED_DIGEST)
        && (others.peek().is_none() || others.any(|it| round.get(&it) == own))
}

/// The digests of members that compute them as this release does.
fn comparable(
    round: &BTreeMap<NodeId, StateDigest>,
    membership: &Membership,
) -> BTreeMap<NodeId, StateDigest> {
    let mut round = round.clone();
    round.retain(|node, it| membership.contains(*node) && it.version == DAMAGED_DIGEST.version);
    round
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A character for each node from 1: `-` has no digest, `!` is damaged, and `?` is of another release.
    fn rounds(texts: &[&str]) -> Rounds {
        let digest = |it: char| match it {
            '-' => None,
            '!' => Some(DAMAGED_DIGEST),
            '?' => Some(StateDigest { version: 99, value: 0 }),
            _ => Some(StateDigest { value: it.into(), ..DAMAGED_DIGEST }),
        };
        let round = |text: &&str| {
            (1..)
                .zip(text.chars())
                .filter_map(|(node, it)| Some((NodeId(node), digest(it)?)))
                .collect()
        };
        (1..).map(LogIndex).zip(texts.iter().map(round)).collect()
    }

    /// The node after the voters is a learner.
    fn membership(voters: u64) -> Membership {
        let mut membership = Membership::of_voters((1..=voters).map(NodeId));
        membership.learners.insert(NodeId(voters + 1));
        membership
    }

    #[test]
    fn member_is_named_only_by_a_majority_of_the_voters_or_by_its_own_checksums() {
        for (voters, texts, named, expected) in [
            (3, &["aaaa"][..], &[][..], &[][..]),
            (3, &["baa"], &[], &[1]),
            (3, &["aa-b"], &[], &[4]),
            (3, &["aa--b"], &[], &[]),
            (3, &["ab-a"], &[], &[]),
            (3, &["aa?"], &[], &[]),
            (3, &["ab?"], &[], &[]),
            (3, &["aab", "aaa"], &[], &[]),
            (3, &["aab", "cc-"], &[], &[3]),
            (3, &["a--", "-bb"], &[], &[]),
            (3, &["abc"], &[], &[0]),
            (3, &["abc", "aaa"], &[], &[]),
            (3, &["!!a"], &[], &[1, 2]),
            (3, &["bba"], &[1], &[0]),
            (2, &["ab"], &[], &[0]),
            (2, &["a!"], &[], &[2]),
            (5, &["aab--"], &[], &[]),
        ] {
            let named = named.iter().copied().map(NodeId).collect();
            let found = judge(&rounds(texts), &membership(voters), &named);
            let found: Vec<_> = found.keys().map(|it| it.map_or(0, NodeId::get)).collect();
            assert_eq!(found, expected, "{voters} voters: {texts:?}");
        }
    }

    /// Otherwise the check would wait for its digest for ever.
    #[test]
    fn witness_does_not_count_as_a_voter() {
        let three = membership(3).with_witness(NodeId(3));
        assert!(judge(&rounds(&["ab"]), &three, &BTreeSet::new()).contains_key(&None));
        assert!(is_confirmed(&rounds(&["a"]), &membership(2).with_witness(NodeId(2)), NodeId(1)));
    }

    #[test]
    fn member_is_confirmed_by_another_voter_unless_there_is_none() {
        for (voters, text, expected) in [
            (3, "a-a", true),
            (3, "ab-a", false),
            (3, "-aa", false),
            (3, "!!", false),
            (1, "a", true),
        ] {
            let found = is_confirmed(&rounds(&[text]), &membership(voters), NodeId(1));
            assert_eq!(found, expected, "{text}");
        }
    }
}
