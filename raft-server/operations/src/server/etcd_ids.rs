//! The ids of clusters that begin on data of etcd. Clients see the two halves combined by exclusive or, which gives
//! etcd's id. So the upper half is free to state how the cluster has begun:
//!
//! | beginning | first bit | further bits |
//! | --- | --- | --- |
//! | with etcd's voters | 0 | 11 of a hash of the members; the term (16) and the index (36) of etcd's last entry |
//! | `--force-new-cluster` | 1 | 40 derived from the id that the member's flags give an empty cluster; 23 random ones |

use raft_core::ClusterId;

const FORCED: u128 = 1 << 127;
const TERM_BITS: u32 = 16;
const INDEX_BITS: u32 = 36;
const RANDOM_BITS: u32 = 23;

/// The id of a cluster as clients of etcd see it.
#[must_use]
pub fn seen_by_clients(cluster: ClusterId) -> u128 {
    (cluster.0 >> 64) ^ (cluster.0 & u128::from(u64::MAX))
}

/// The id of a cluster that continues after the entry with this term and index. The highest value of a field stands for
/// all higher ones.
#[must_use]
pub fn continued(etcd_id: u64, hash: ClusterId, last: (u64, u64)) -> ClusterId {
    let append = |high: u128, value: u64, bits: u32| {
        (high << bits) | u128::from(value.min(u64::MAX >> (64 - bits)))
    };
    let high = (hash.0 & !FORCED) >> (64 + TERM_BITS + INDEX_BITS);
    with_upper_half(etcd_id, append(append(high, last.0, TERM_BITS), last.1, INDEX_BITS))
}

/// The id of a forced cluster. `random` tells it from an earlier one that was forced on the same data.
#[must_use]
pub fn forced(etcd_id: u64, of_flags: ClusterId, random: u32) -> ClusterId {
    let random = u128::from(random) & ((1 << RANDOM_BITS) - 1);
    with_upper_half(etcd_id, (prefix_after(of_flags) << RANDOM_BITS) | random)
}

/// The term and the index that [`continued`] has put into an id. A force has given up all entries that it lacked.
#[must_use]
pub fn last_of(cluster: ClusterId) -> (u64, u64) {
    let field = |shift: u32, bits: u32| {
        let max = u64::MAX >> (64 - bits);
        let value = u64::try_from((cluster.0 >> shift) & u128::from(max));
        value.ok().filter(|value| *value < max && cluster.0 & FORCED == 0).unwrap_or(u64::MAX)
    };
    (field(64 + INDEX_BITS, TERM_BITS), field(64, INDEX_BITS))
}

/// Whether a cluster was forced on data with the etcd id of another one, or with the flags that have begun the other.
pub(super) fn is_forced_in_place_of(cluster: ClusterId, other: ClusterId) -> bool {
    cluster != other
        && cluster.0 & FORCED != 0
        && (seen_by_clients(cluster) == seen_by_clients(other)
            || [prefix_after(other), prefix(other)].contains(&prefix(cluster)))
}

/// The bits before the random ones.
const fn prefix(cluster: ClusterId) -> u128 {
    cluster.0 >> (64 + RANDOM_BITS)
}

/// The prefix of a cluster that is forced with the flags of an empty one. The two differ: the id of an empty cluster is a
/// hash whose first bit may be set, and a member that has lost its disk must not pass for a forced one.
const fn prefix_after(empty: ClusterId) -> u128 {
    prefix(ClusterId(empty.0.wrapping_add(1 << (64 + RANDOM_BITS)) | FORCED))
}

fn with_upper_half(etcd_id: u64, high: u128) -> ClusterId {
    ClusterId((high << 64) | (high ^ u128::from(etcd_id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId(u128::MAX / 3);
    const OTHER: ClusterId = ClusterId(u128::MAX / 7 * 6);

    #[test]
    fn id_states_the_end_of_the_log_and_clients_see_the_id_of_etcd() {
        let all = (u64::MAX, u64::MAX);
        for (cluster, last) in [
            (continued(7, OTHER, (2, 9)), (2, 9)),
            (continued(7, OWN, (1 << 20, 1 << 40)), all),
            (forced(7, OWN, 1), all),
        ] {
            assert_eq!((last_of(cluster), seen_by_clients(cluster)), (last, 7), "{cluster}");
        }
    }

    /// An unrelated cluster may get the address of a lost member.
    #[test]
    fn only_a_force_with_the_same_id_or_flags_takes_the_place_of_a_cluster() {
        let migrated = continued(7, OWN, (2, 9));
        for (cluster, earlier, expected) in [
            (forced(7, OTHER, 1), migrated, true),
            (forced(8, OWN, u32::MAX), OWN, true),
            (forced(7, OWN, 1), forced(7, OWN, 2), true),
            (forced(7, OWN, 1), forced(7, OWN, 1), false),
            (forced(8, OTHER, 1), migrated, false),
            (forced(8, OTHER, 1), OWN, false),
            (forced(8, OTHER, 1), OTHER, true),
            (forced(8, OWN, 1), forced(7, OWN, 2), true),
            (OTHER, forced(8, OTHER, 1), false),
            (continued(7, OTHER, (2, 9)), migrated, false),
        ] {
            assert_eq!(is_forced_in_place_of(cluster, earlier), expected, "{cluster}, {earlier}");
        }
    }
}
