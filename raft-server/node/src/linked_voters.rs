//! Which voters can hold an election among themselves, for `may_stop` and for the quorum guard.

use raft_core::NodeId;

/// Sets of these voters that have the candidate, and in which all reach each other: any of them may have the longest log.
/// Each is in the order of the ids.
///
/// A voter with few links keeps the others out if it is taken first, so each voter is the first once. That finds a majority
/// of up to five voters if there is one. Of more it may miss one, which errs on the safe side.
pub(crate) fn linked_sets(
    candidate: NodeId,
    voters: &[NodeId],
    are_linked: impl Fn(NodeId, NodeId) -> bool,
) -> impl Iterator<Item = Vec<NodeId>> {
    (0..voters.len()).map(move |first| {
        let mut linked = vec![candidate];
        let order = voters.iter().cycle().skip(first).take(voters.len());
        for &voter in order.filter(|&&it| it != candidate) {
            if linked.iter().all(|&it| are_linked(it, voter)) {
                linked.push(voter);
            }
        }
        linked.sort_unstable();
        linked
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_of_five_is_found_whichever_links_work() {
        let voters = [1, 2, 3, 4, 5].map(NodeId);
        let pairs = Vec::from_iter((1..=5).flat_map(|one| (one + 1..=5).map(move |it| (one, it))));
        for links in 0..1_u32 << pairs.len() {
            let are_linked = |NodeId(one), NodeId(other)| {
                let pair = (u64::min(one, other), u64::max(one, other));
                pairs.iter().position(|&it| it == pair).is_some_and(|bit| links >> bit & 1 == 1)
            };
            let exists = pairs.iter().any(|&(one, other)| {
                let [candidate, one, other] = [3, one, other].map(NodeId);
                are_linked(candidate, one) && are_linked(candidate, other) && are_linked(one, other)
            });
            let is_found = linked_sets(NodeId(3), &voters, are_linked).any(|it| it.len() >= 3);
            assert_eq!(is_found, exists, "links {links:#b}");
        }
    }
}
