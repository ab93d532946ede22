//! What a member knows of its shard's past beyond the description, such as the shards whose keys it has taken. Pure.
//!
//! Each item states a committed entry, so it is true wherever it is copied. The outcome of no step depends on it. The members of a shard
//! may therefore know more or less, and release 0.1.3, which ignores it, can run beside them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::keys::KeyRange;
use super::moves::Begun;

/// Beyond this the proofs of the earliest merges are dropped. A member that has missed one of them stays, and is reported.
const BYTES_MAX: usize = 32 << 10;
/// The bytes of a proof beside its key, at most.
const PROOF_BYTES: usize = 24;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Lineage {
    /// The shards that were merged away and began within the keys of this one, the latest first.
    merged: Arc<[MergedShard]>,
    /// The history that the last merge of this target has named as its source.
    pub(super) source: Option<u64>,
    /// How the last operation has begun, if it is a move.
    pub(super) begun: Option<Begun>,
}

/// The proof that the merge of a source is committed. A restored shard names those that it replaces in the same form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct MergedShard {
    /// That of the target after the merge.
    pub(super) epoch: u64,
    pub(super) history: u64,
    /// The first key of the source. The proof stays with the shard that has this key.
    pub(super) start: Vec<u8>,
}

impl Lineage {
    pub(super) fn proof(&self, history: u64) -> Option<&MergedShard> {
        self.merged.iter().find(|it| it.history == history)
    }

    /// The proofs of these lineages and `latest`, for a shard with these keys.
    pub(super) fn of<'a>(
        keys: &KeyRange,
        lineages: impl IntoIterator<Item = &'a Self>,
        latest: Option<MergedShard>,
    ) -> Self {
        let known = lineages.into_iter().flat_map(|it| it.merged.iter().cloned());
        Self { merged: latest_within(keys, known.chain(latest)), ..Self::default() }
    }
}

/// The shards that began within these keys, the latest first, as far as they fit.
pub(super) fn latest_within(
    keys: &KeyRange,
    shards: impl Iterator<Item = MergedShard>,
) -> Arc<[MergedShard]> {
    let mut shards = Vec::from_iter(shards.filter(|it| keys.contains(&it.start)));
    shards.sort_unstable_by(|one, other| other.cmp(one));
    shards.dedup();
    let mut bytes = 0;
    let fitting = shards.into_iter().take_while(|it| {
        bytes += PROOF_BYTES + it.start.len();
        bytes <= BYTES_MAX
    });
    fitting.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proofs_follow_their_keys_and_the_earliest_make_room() {
        let (all, mut lineage) = (KeyRange::default(), Lineage::default());
        for number in 0..200_u16 {
            let start = vec![if number % 2 == 0 { b'a' } else { b'x' }; 200];
            let proof = MergedShard { epoch: number.into(), history: number.into(), start };
            lineage = Lineage::of(&all, [&lineage, &lineage], Some(proof));
        }
        assert!(lineage.proof(0).is_none() && lineage.proof(100).is_some());
        assert!(postcard::to_allocvec(&lineage).unwrap().len() <= BYTES_MAX);
        let lower = Lineage::of(&KeyRange::new(b"", b"m"), [&lineage], None);
        assert!(lower.proof(198).is_some() && lower.proof(199).is_none());
    }
}
