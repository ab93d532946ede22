//! Chooses for each key the latest state among those that the survivors of lost shards have. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use raft_core::LogId;
use raft_server_node::HistoryId;
use raft_server_node::hosted::child_history;

use super::backup::Piece;
use super::error::ShardError;
use super::keys::KeyRange;
use super::questions::{Head, Sighting, Unconfirmed};
use super::shard::Shard;

pub(super) struct Choice<'a> {
    keys: &'a KeyRange,
    /// All descriptions that were seen.
    shards: Vec<Shard>,
    /// Each with whether it only fills gaps.
    found: Vec<(Piece, Option<Unconfirmed>, bool)>,
}

/// The higher one is the later state of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_of_best_log: bool,
    epoch: u64,
    /// Whether it continues the state of a frozen source with that epoch.
    follows_merge: bool,
    last: LogId,
}

impl<'a> Choice<'a> {
    pub(super) fn new(keys: &'a KeyRange, sightings: &[Sighting]) -> Self {
        Self {
            keys,
            shards: sightings.iter().map(|it| it.shard.clone()).collect(),
            found: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, pieces: Vec<(Piece, Head)>, only_fills_gaps: bool) {
        for (piece, Head { shard, merge, .. }) in pieces {
            self.shards.push(shard);
            self.found.push((piece, merge, only_fills_gaps));
        }
    }

    pub(super) fn lacks_some_of(&self, keys: &KeyRange) -> bool {
        let pieces = self.pieces();
        keys.within(self.keys)
            .is_some_and(|it| it.first_gap(pieces.iter().map(|it| &it.keys)).is_some())
    }

    /// Ascending by their keys.
    pub(super) fn pieces(&self) -> Vec<Piece> {
        let mut candidates = self.candidates();
        candidates.sort_by_key(|it| Reverse(it.0));
        let bounds =
            candidates.iter().flat_map(|(_, it)| it.keys.end.iter().chain([&it.keys.start]));
        let (bounds, mut pieces) = (BTreeSet::from_iter(bounds), Vec::<Piece>::new());
        for (start, end) in bounds.iter().zip(bounds.iter().skip(1).map(Some).chain([None])) {
            let Some((_, latest)) = candidates.iter().find(|it| it.1.keys.contains(start)) else {
                continue;
            };
            let keys = KeyRange { start: start.to_vec(), end: end.map(|it| it.to_vec()) };
            match pieces.last_mut().filter(|it| it.state == latest.state && it.keys.ends_at(start))
            {
                Some(last) => last.keys.end = keys.end,
                None => pieces.push(Piece { keys, ..latest.clone() }),
            }
        }
        pieces
    }

    /// A merge that is not confirmed raises no epoch: both shards may have gone on without it.
    fn candidates(&self) -> Vec<(Rank, Piece)> {
        let mut candidates = Vec::new();
        for (piece, merge, only_fills_gaps) in &self.found {
            let mut add = |part: &KeyRange, epoch, follows_merge| {
                let rank = Rank {
                    is_of_best_log: !only_fills_gaps,
                    epoch,
                    follows_merge,
                    last: piece.last,
                };
                let keys = piece.keys.within(part).and_then(|it| it.within(self.keys));
                candidates.extend(keys.map(|keys| (rank, Piece { keys, ..piece.clone() })));
            };
            let Some(Unconfirmed { target_epoch, source }) = merge else {
                add(self.keys, piece.shard.epoch, false);
                continue;
            };
            add(&KeyRange::new(&[], &source.keys.start), *target_epoch, false);
            let has_thawed = |it: &Shard| {
                it.history == source.history
                    && source.frozen().is_some_and(|merge| it.has_declined(merge))
            };
            if !self.shards.iter().any(has_thawed) {
                add(&source.keys, source.epoch, true);
            }
        }
        candidates
    }
}

/// The epochs of two shards have an order only if the keys have passed from one to the other. A shard that was created in place of
/// a lost one begins at 0. A source that was merged away leaves by itself, once its host has the proof.
pub(super) fn check_related(survivors: &[&Sighting]) -> Result<(), ShardError> {
    let is_parent = |parent: &Shard, child: &Shard| {
        parent.history.is_some_and(|it| {
            Some(child_history(HistoryId(it), child.since.index).0) == child.history
        })
    };
    let is_source = |source: &Shard, target: &Shard| {
        source.frozen().is_some_and(|it| it.target == target.group)
    };
    let current = survivors.iter().filter(|it| !it.is_replaced);
    let mut pairs = current.clone().flat_map(|one| current.clone().map(move |other| (one, other)));
    let unrelated = pairs.find(|(Sighting { shard: one, .. }, Sighting { shard: other, .. })| {
        one.keys.contains(&other.keys.start)
            && one.history != other.history
            && !is_parent(one, other)
            && !is_source(other, one)
    });
    unrelated.map_or(Ok(()), |(one, other)| {
        Err(ShardError::Invalid(format!(
            "shard {} on host {} with {:?} and shard {} on host {} with {:?} may be unrelated: stop the host of the outdated one, or \
             first recover only the keys before the second one",
            one.shard.group, one.host, one.shard.keys, other.shard.group, other.host, other.shard.keys
        )))
    })
}

#[cfg(test)]
mod tests {
    use raft_core::{GroupId, LogIndex, Membership, NodeId, Term};

    use super::super::shard::{Change, Merge};
    use super::*;

    fn shard(group: u64, [start, end]: [&[u8]; 2], epoch: u64) -> Shard {
        let (keys, members) = (KeyRange::new(start, end), Membership::of_voters([NodeId(1)]));
        Shard {
            epoch,
            history: Some(group),
            ..Shard::new(GroupId(group), keys, LogId::FIRST_STATE, &members)
        }
    }

    /// The first key and the group of each piece, if the survivor of shard 1 has merged it with shard 2, and this one is seen too.
    fn chosen(other: impl FnOnce(Shard) -> Shard) -> Vec<(u8, u64)> {
        let merge = Merge {
            target: GroupId(1),
            attempt: LogIndex(1),
            source: GroupId(2),
            source_version: LogIndex(0),
        };
        let source = Shard { change: Some(Change::Frozen(merge)), ..shard(2, [b"m", b"z"], 1) };
        let all = KeyRange::default();
        let mut choice = Choice::new(&all, &[]);
        let unconfirmed = Unconfirmed { target_epoch: 1, source: source.clone() };
        for (state, shard, merge, term) in
            [(0, shard(1, [b"a", b"z"], 2), Some(unconfirmed), 5), (1, other(source), None, 3)]
        {
            let last = LogId::new(Term(term), LogIndex(9));
            let piece = Piece { keys: shard.keys.clone(), shard: shard.clone(), last, state };
            choice.add(vec![(piece, Head { shard, last, merge })], false);
        }
        choice.pieces().iter().map(|it| (it.keys.start[0], it.shard.group.get())).collect()
    }

    #[test]
    fn merge_that_is_not_confirmed_counts_only_above_its_frozen_source() {
        assert_eq!(chosen(|frozen| frozen), [(b'a', 1)]);
        assert_eq!(
            chosen(|it| Shard { change: None, version: LogIndex(5), ..it }),
            [(b'a', 1), (b'm', 2)]
        );
        assert_eq!(chosen(|_| shard(3, [b"t", b"z"], 2)), [(b'a', 1), (b't', 3)]);
    }
}
