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
    found: Vec<(Piece, Option<Unconfirmed>, Origin)>,
}

/// Which survivor a piece is from. A piece only fills the gaps between those of a higher origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    /// Whether no other shard has replaced its shard.
    is_current: bool,
    /// Of one history, the log with the highest last entry has every acknowledged write that any log has. But it may have skipped
    /// a split, and then lacks the keys of the child.
    is_best_log: bool,
}

impl Origin {
    pub(super) const BEST: Self = Self { is_current: true, is_best_log: true };
}

/// The higher one is the later state of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    origin: Origin,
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

    pub(super) fn add(&mut self, pieces: Vec<(Piece, Head)>, origin: Origin) {
        for (piece, Head { shard, merge, .. }) in pieces {
            self.shards.push(shard);
            self.found.push((piece, merge, origin));
        }
    }

    /// Whether a survivor with these keys may be chosen for one of them. Best logs are compared with each other.
    pub(super) fn needs(&self, keys: &KeyRange, origin: Origin) -> bool {
        let precedes = |it: Origin| it > origin || it == origin && !origin.is_best_log;
        let found = self.candidates().into_iter().filter(|it| precedes(it.0.origin));
        let mut found = Vec::from_iter(found.map(|it| it.1.keys));
        found.sort_by(|one, other| one.start.cmp(&other.start));
        keys.within(self.keys).is_some_and(|it| it.first_gap(found.iter()).is_some())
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
        for (piece, merge, origin) in &self.found {
            let mut add = |part: &KeyRange, epoch, follows_merge| {
                let rank = Rank { origin: *origin, epoch, follows_merge, last: piece.last };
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

/// The order in which survivors are read.
pub(super) fn best_first(mut survivors: Vec<&Sighting>) -> Vec<(Origin, &Sighting)> {
    let history = |it: &Sighting| (it.shard.group, it.shard.history);
    let replaced =
        BTreeSet::from_iter(survivors.iter().filter(|it| it.is_replaced).map(|it| history(it)));
    survivors.sort_by_key(|it| Reverse(it.last));
    let mut seen = BTreeSet::new();
    let mut origin = |it| Origin {
        is_current: !replaced.contains(&history(it)),
        is_best_log: seen.insert(history(it)),
    };
    let mut ranked = Vec::from_iter(survivors.into_iter().map(|it| (origin(it), it)));
    ranked.sort_by_key(|it| Reverse(it.0));
    ranked
}

/// The epochs of two shards have an order only if the keys have passed from one to the other. A shard that was created in place of
/// a lost one begins at 0.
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
    let unrelated =
        pairs.find(|(Sighting { shard: one, .. }, Sighting { shard: other, heir, .. })| {
            one.keys.contains(&other.keys.start)
                && one.history != other.history
                && !is_parent(one, other)
                && !is_source(other, one)
                && *heir != Some(one.group)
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
    use raft_core::{GroupId, Incarnation, LogIndex, Membership, NodeId, Term};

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
            choice.add(vec![(piece, Head { shard, last, merge })], Origin::BEST);
        }
        choice.pieces().iter().map(|it| (it.keys.start[0], it.shard.group.get())).collect()
    }

    #[test]
    fn best_log_of_a_replaced_shard_is_read_first_whatever_it_has_applied() {
        let survivor = |host, epoch, index| Sighting {
            is_replaced: true,
            last: LogId::new(Term(1), LogIndex(index)),
            ..Sighting::of_empty(NodeId(host), shard(1, [b"a", b"z"], epoch), Incarnation(1))
        };
        let (applied, longest) = (survivor(1, 1, 100), survivor(2, 0, 105));
        assert_eq!(best_first(vec![&applied, &longest])[0].1.host, NodeId(2));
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
