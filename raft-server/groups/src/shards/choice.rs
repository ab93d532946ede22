//! Chooses for each key the latest state among those that the survivors of lost shards have. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use raft_core::{GroupId, LogId};
use raft_server_node::HistoryId;
use raft_server_node::hosted::child_history;

use super::backup::Piece;
use super::error::ShardError;
use super::keys::KeyRange;
use super::questions::{Head, Sighting, Unconfirmed};
use super::shard::{Change, Shard};

pub(super) struct Choice<'a> {
    keys: &'a KeyRange,
    /// All descriptions that were seen.
    shards: Vec<Shard>,
    found: Vec<(Piece, Option<Unconfirmed>, Origin)>,
}

/// Which survivor a piece is from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Origin {
    history: History,
    /// Whether no other shard has replaced its shard. Otherwise it only fills gaps.
    is_current: bool,
    /// Of one history, the most up-to-date log that has every entry which another survivor knows to be committed. It may have
    /// skipped a split, and then lacks the keys of the child. The other logs only fill such gaps.
    is_best_log: bool,
}

type History = (GroupId, Option<u64>);

impl Origin {
    /// That of the only survivor.
    pub(super) const fn sole(group: GroupId) -> Self {
        Self { history: (group, None), is_current: true, is_best_log: true }
    }
}

/// Between histories, the higher one is the later state of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_current: bool,
    epoch: u64,
    /// Whether it continues the state of a frozen source with that epoch.
    follows_merge: bool,
    is_best_log: bool,
    last: LogId,
}

struct Candidate {
    history: History,
    rank: Rank,
    piece: Piece,
}

impl<'a> Choice<'a> {
    pub(super) fn new(keys: &'a KeyRange, sightings: &[Sighting]) -> Self {
        Self {
            keys,
            shards: sightings.iter().map(|it| it.shard.clone()).collect(),
            found: Vec::new(),
        }
    }

    /// Takes the survivors in the order of [`best_first`].
    pub(super) fn add(&mut self, pieces: Vec<(Piece, Head)>, origin: Origin) {
        for (piece, Head { shard, merge, .. }) in pieces {
            self.shards.push(shard);
            self.found.push((piece, merge, origin));
        }
    }

    /// Whether a survivor may be chosen for one of its keys. Best logs are compared with each other.
    pub(super) fn needs(&self, shard: &Shard, origin: Origin) -> bool {
        // Its log may complete a merge that it has not applied.
        let (end, epoch) = match &shard.change {
            Some(Change::Merging { end, epoch, .. }) => (end, *epoch),
            _ => (&shard.keys.end, shard.epoch),
        };
        let keys = KeyRange { start: shard.keys.start.clone(), end: end.clone() };
        let epoch = if origin.is_best_log { u64::MAX } else { epoch };
        let precedes = |it: &Candidate| {
            it.history == origin.history
                || (it.rank.is_current, it.rank.epoch) > (origin.is_current, epoch)
        };
        let found = self.candidates().into_iter().filter(precedes);
        let mut found = Vec::from_iter(found.map(|it| it.piece.keys));
        found.sort_by(|one, other| one.start.cmp(&other.start));
        keys.within(self.keys).is_some_and(|it| it.first_gap(found.iter()).is_some())
    }

    /// Ascending by their keys.
    pub(super) fn pieces(&self) -> Vec<Piece> {
        let candidates = self.candidates();
        let bounds = candidates.iter().map(|it| &it.piece.keys);
        let bounds = bounds.flat_map(|it| it.end.iter().chain([&it.start]));
        let (bounds, mut pieces) = (BTreeSet::from_iter(bounds), Vec::<Piece>::new());
        for (start, end) in bounds.iter().zip(bounds.iter().skip(1).map(Some).chain([None])) {
            let mut histories = BTreeSet::new();
            let first_of_each = candidates
                .iter()
                .filter(|it| it.piece.keys.contains(start) && histories.insert(it.history));
            let Some(Candidate { piece: latest, .. }) =
                first_of_each.min_by_key(|it| Reverse(it.rank))
            else {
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
    fn candidates(&self) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for &(ref piece, ref merge, Origin { history, is_current, is_best_log }) in &self.found {
            let mut add = |part: &KeyRange, epoch, follows_merge| {
                let rank = Rank { is_current, epoch, follows_merge, is_best_log, last: piece.last };
                let keys = piece.keys.within(part).and_then(|it| it.within(self.keys));
                let piece = keys.map(|keys| Piece { keys, ..piece.clone() });
                candidates.extend(piece.map(|piece| Candidate { history, rank, piece }));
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
    let mut replaced =
        BTreeSet::from_iter(survivors.iter().filter(|it| it.is_replaced).map(|it| history(it)));
    // A restore of some keys of a target does not name its former source, whose state is older still.
    let is_merged_into_replaced = |source: &Sighting| {
        let mut heirs = survivors.iter().filter(|it| replaced.contains(&history(it)));
        heirs.any(|it| it.shard.supersedes(&source.shard) && passes_keys_to(source, &it.shard))
    };
    let merged = survivors.iter().filter(|it| is_merged_into_replaced(it));
    replaced.extend(Vec::from_iter(merged.map(|it| history(it))));
    let all = survivors.clone();
    let is_contradicted = |it: &Sighting| {
        all.iter().any(|other| {
            history(other) == history(it) && it.tail.contradicts(&other.tail).is_some()
        })
    };
    survivors.sort_by_cached_key(|it| (is_contradicted(it), Reverse(it.last)));
    let mut seen = BTreeSet::new();
    let mut origin = |it| Origin {
        history: history(it),
        is_current: !replaced.contains(&history(it)),
        is_best_log: seen.insert(history(it)),
    };
    let mut ranked = Vec::from_iter(survivors.into_iter().map(|it| (origin(it), it)));
    ranked.sort_by_key(|(it, _)| Reverse((it.is_current, it.is_best_log)));
    ranked
}

/// Whether a survivor is frozen for this shard, or knows that this shard has the proof of its merge.
fn passes_keys_to(source: &Sighting, shard: &Shard) -> bool {
    source.heir == Some(shard.group)
        || source.shard.frozen().is_some_and(|it| it.target == shard.group)
}

/// The epochs of two shards have an order only if the keys have passed from one to the other. A shard that was created in place of
/// a lost one begins at 0.
pub(super) fn check_related(survivors: &[&Sighting]) -> Result<(), ShardError> {
    let is_parent = |parent: &Shard, child: &Shard| {
        parent.history.is_some_and(|it| {
            Some(child_history(HistoryId(it), child.since.index).0) == child.history
        })
    };
    let current = survivors.iter().filter(|it| !it.is_replaced);
    let mut pairs = current.clone().flat_map(|one| current.clone().map(move |other| (one, other)));
    let unrelated = pairs.find(|(one, other)| {
        one.shard.keys.contains(&other.shard.keys.start)
            && one.shard.history != other.shard.history
            && !is_parent(&one.shard, &other.shard)
            && !passes_keys_to(other, &one.shard)
            && !passes_keys_to(one, &other.shard)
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
    use raft_core::{Incarnation, LogIndex, Membership, NodeId, Term, TermRuns};
    use raft_server_node::recovery::LogTail;

    use super::super::shard::Merge;
    use super::*;

    fn shard(group: u64, [start, end]: [&[u8]; 2], epoch: u64) -> Shard {
        let (keys, members) = (KeyRange::new(start, end), Membership::of_voters([NodeId(1)]));
        Shard {
            epoch,
            history: Some(group),
            ..Shard::new(GroupId(group), keys, LogId::FIRST_STATE, &members)
        }
    }

    const MERGE: Merge = Merge {
        target: GroupId(1),
        attempt: LogIndex(1),
        source: GroupId(2),
        source_version: LogIndex(0),
    };

    /// The first key and the group of each piece, if the survivor of shard 1 has merged it with shard 2, and this one is seen too.
    fn chosen(other: impl FnOnce(Shard) -> Shard) -> Vec<(u8, u64)> {
        let source = Shard { change: Some(Change::Frozen(MERGE)), ..shard(2, [b"m", b"z"], 1) };
        let all = KeyRange::default();
        let mut choice = Choice::new(&all, &[]);
        let unconfirmed = Unconfirmed { target_epoch: 1, source: source.clone() };
        for (state, shard, merge, term) in
            [(0, shard(1, [b"a", b"z"], 2), Some(unconfirmed), 5), (1, other(source), None, 3)]
        {
            let last = LogId::new(Term(term), LogIndex(9));
            let piece = Piece { keys: shard.keys.clone(), shard: shard.clone(), last, state };
            let origin = Origin::sole(shard.group);
            choice.add(vec![(piece, Head { shard, last, merge })], origin);
        }
        choice.pieces().iter().map(|it| (it.keys.start[0], it.shard.group.get())).collect()
    }

    fn survivor(host: u64, shard: Shard, index: u64) -> Sighting {
        let last = LogId::new(Term(1), LogIndex(index));
        Sighting { last, ..Sighting::of_empty(NodeId(host), shard, Incarnation(1)) }
    }

    /// Reads those that are needed, as if they had applied their logs.
    fn read<'a>(keys: &'a KeyRange, survivors: &[Sighting]) -> Choice<'a> {
        let mut choice = Choice::new(keys, survivors);
        for (origin, Sighting { host, shard, last, .. }) in best_first(survivors.iter().collect()) {
            if choice.needs(shard, origin) {
                let (shard, last, state) = (shard.clone(), *last, host.get().try_into().unwrap());
                let piece = Piece { keys: shard.keys.clone(), shard: shard.clone(), last, state };
                choice.add(vec![(piece, Head { shard, last, merge: None })], origin);
            }
        }
        choice
    }

    /// The first key and the host of each piece.
    fn salvaged(survivors: &[Sighting]) -> Vec<(u8, usize)> {
        let pieces = read(&KeyRange::default(), survivors).pieces();
        pieces.iter().map(|it| (it.keys.start[0], it.state)).collect()
    }

    /// Host 3 has skipped a split by a snapshot, and has not joined its child.
    #[test]
    fn gap_of_the_best_log_is_filled_with_the_highest_epoch() {
        let skipped = survivor(3, shard(1, [b"a", b"m"], 3), 30);
        let source = survivor(1, shard(2, [b"m", b"z"], 1), 50);
        for (epoch, host) in [(2, 2), (0, 1)] {
            let lagging = survivor(2, shard(1, [b"a", b"z"], epoch), 20);
            assert_eq!(
                salvaged(&[source.clone(), lagging, skipped.clone()]),
                [(b'a', 3), (b'm', host)]
            );
        }
    }

    /// Host 2 may have the end of the merge in its log, and later writes to the keys of the source.
    #[test]
    fn gap_of_the_best_log_is_sought_in_a_log_that_may_complete_a_merge() {
        let (end, awaited) = (Some(b"z".to_vec()), BTreeSet::new());
        let change = Some(Change::Merging { merge: MERGE, end, epoch: 2, awaited });
        let survivors = [
            survivor(3, shard(1, [b"a", b"m"], 3), 30),
            survivor(2, shard(2, [b"m", b"z"], 1), 50),
            survivor(2, Shard { change, ..shard(1, [b"a", b"m"], 0) }, 20),
        ];
        assert_eq!(read(&KeyRange::default(), &survivors).found.len(), 3);
    }

    #[test]
    fn source_does_not_outrank_the_replaced_shard_that_has_merged_it() {
        let target = Sighting { is_replaced: true, ..survivor(2, shard(1, [b"a", b"z"], 2), 20) };
        let other = survivor(1, shard(2, [b"m", b"z"], 1), 50);
        let source = Sighting { heir: Some(GroupId(1)), ..other.clone() };
        assert_eq!(salvaged(&[source, target.clone()]), [(b'a', 2)]);
        assert_eq!(salvaged(&[other, target]), [(b'a', 2), (b'm', 1)]);
    }

    #[test]
    fn source_is_related_to_an_heir_with_the_same_first_key() {
        let (other, heir) =
            (survivor(1, shard(2, [b"m", b"z"], 1), 5), survivor(2, shard(3, [b"m", b"z"], 3), 9));
        check_related(&[&other, &heir]).unwrap_err();
        check_related(&[&Sighting { heir: Some(GroupId(3)), ..other }, &heir]).unwrap();
    }

    #[test]
    fn best_log_of_a_replaced_shard_is_read_first_whatever_it_has_applied() {
        let replaced = |host, epoch, index| Sighting {
            is_replaced: true,
            ..survivor(host, shard(1, [b"a", b"z"], epoch), index)
        };
        let (applied, longest) = (replaced(1, 1, 100), replaced(2, 0, 105));
        assert_eq!(best_first(vec![&applied, &longest])[0].1.host, NodeId(2));
    }

    /// Host 2 led term 3, and the leader of term 4 has committed the entry of term 2.
    #[test]
    fn log_that_lacks_a_committed_entry_is_not_the_best() {
        let of = |host, term, committed| {
            let last = LogId::new(Term(term), LogIndex(10));
            let mut terms = TermRuns::starting_after(LogId::new(Term(1), LogIndex(9)));
            terms.push(last).unwrap();
            let tail = LogTail::of(&terms, LogIndex(committed));
            Sighting { last, tail, ..survivor(host, shard(1, [b"a", b"z"], 0), 0) }
        };
        assert_eq!(salvaged(&[of(1, 2, 10), of(2, 3, 9)]), [(b'a', 1)]);
        assert_eq!(salvaged(&[of(1, 2, 9), of(2, 3, 9)]), [(b'a', 2)]);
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
