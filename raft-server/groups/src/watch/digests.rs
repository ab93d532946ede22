//! Digests of the groups that sleep between this host and each peer.

use std::collections::BTreeMap;

use raft_core::{GroupId, NodeId};

use super::notes::SleepPoint;
use super::rank::mix;

/// A difference costs a list of the groups in one bucket.
pub(super) const BUCKETS: usize = 64;

/// For each peer and bucket, the XOR of the hashes of a set of groups.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Digests(BTreeMap<NodeId, [u32; BUCKETS]>);

impl Digests {
    /// Adds a group to the set of a peer, or removes it again.
    pub(super) fn toggle(&mut self, peer: NodeId, group: GroupId, point: SleepPoint) {
        let hash = mix(mix(mix(group.get()) ^ point.term.get()) ^ point.last.get());
        let [a, b, c, d, ..] = hash.to_le_bytes();
        let buckets = self.0.entry(peer).or_insert([0; BUCKETS]);
        buckets[usize::from(bucket_of(group))] ^= u32::from_le_bytes([a, b, c, d]);
        if *buckets == [0; BUCKETS] {
            self.0.remove(&peer);
        }
    }

    /// The peers whose sets are not empty.
    pub(super) fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// Empty if the set is.
    pub(super) fn of(&self, peer: NodeId) -> &[u32] {
        self.0.get(&peer).map_or(&[], |buckets| buckets)
    }
}

pub(super) const fn bucket_of(group: GroupId) -> u8 {
    // The highest 6 bits.
    mix(group.get()).to_be_bytes()[0] >> 2
}
