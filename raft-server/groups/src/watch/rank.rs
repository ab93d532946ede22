//! Which voter of a group campaigns first, and so leads it.

use raft_core::{GroupId, Membership, NodeId, Priority};

/// Among the voters that are available, the one with the highest priority; of several, that with the highest hash
/// (rendezvous hashing). All hosts compute the same one, and each host is first in an equal share of its groups.
pub fn first_voter(
    group: GroupId,
    membership: &Membership,
    is_available: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let voters = membership.voters.iter().map(|&voter| (membership.priority(voter), voter));
    voters
        .filter(|&(priority, voter)| priority != Priority::NEVER && is_available(voter))
        .max_by_key(|&(priority, voter)| (priority, mix(mix(group.get()) ^ voter.get())))
        .map(|(_, voter)| voter)
}

/// The output function of SplitMix64. Hosts of all releases must agree on it.
pub(super) const fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
