//! Finding the groups in the records of a store.
//!
//! The first records of a group may be compacted. Those before its first remaining `State` record only
//! contribute the places of entries. A `Lost` record has the same effect as a compaction of all earlier records of its group:
//! the group is intact only if the later records have its state and all its entries.

use std::collections::BTreeMap;

use raft_core::ports::{LogReader, StoreError};
use raft_core::{GroupId, Incarnation, LogIndex, Recovered};
use rustc_hash::FxHashMap;

use super::batch::{Batch, TERM};
use super::contents::{Contents, Tombstone};
use super::group::Group;
use super::places::{Run, SharedPlaces, Update};
use super::read::read_records;
use super::record::{Head, Record, RecordPlace, State, damaged};
use crate::error::DAMAGE_ADVICE;
use crate::host_group::HOST_GROUP;
use crate::recovery;

/// The weight of the records that are read at a time.
const CHUNK_BYTES: u64 = 4 << 20;

/// What the records state so far.
#[derive(Default)]
struct Scan {
    groups: FxHashMap<GroupId, Group>,
    /// The groups of which no `State` record is found yet.
    stateless: BTreeMap<GroupId, SharedPlaces>,
    tombstones: BTreeMap<GroupId, Tombstone>,
    /// The groups with a lost record since their last tombstone, with the latest incarnation that is known up to there.
    lost: BTreeMap<GroupId, Option<Incarnation>>,
}

/// Reads all records of a store with these contents. Also returns their size.
pub(super) fn recover(
    store: &Recovered,
    reader: &mut dyn LogReader,
) -> Result<(Contents, u64), StoreError> {
    check_is_shared(store)?;
    let (mut scan, mut stored_bytes) = (Scan::default(), 0);
    let (mut scanned, last) = (store.base.index, store.terms.last().index);
    while scanned < last {
        for record in read_records(reader, scanned.next(), last, CHUNK_BYTES)? {
            let record = Record::decode(&record)?;
            scanned = record.place.index;
            stored_bytes += record.place.bytes;
            scan.add(record)?;
        }
    }
    Ok((scan.finish(last)?, stored_bytes))
}

fn check_is_shared(store: &Recovered) -> Result<(), StoreError> {
    let sign = if !store.memberships.is_empty() {
        "a membership"
    } else if store.hard_state.voted_for.is_some() {
        "a vote"
    } else if store.hard_state.term > TERM || store.terms.last().term > TERM {
        "a term after the first"
    } else if store.hard_state.commit > LogIndex::ZERO || store.broken.is_some() {
        "a commit index or a broken mark"
    } else {
        return Ok(());
    };
    Err(StoreError::Invalid(format!(
        "the store has {sign}, so it is the log of a single node; a host of many groups needs a \
         store of its own"
    )))
}

impl Scan {
    fn add(&mut self, record: Record) -> Result<(), StoreError> {
        let Record { place, head, entries } = record;
        if head.group() == Some(HOST_GROUP) {
            return Err(damaged(place.index, "its group is reserved for the host"));
        }
        let refused = |id, error| damaged(place.index, &format!("group {id}: {error}"));
        match head {
            Head::State { group: id, state } => self.set_state(id, *state, place)?,
            Head::Change { group: id, change, first: _ } => {
                let change = change.into_persist(entries);
                if let Some(group) = self.groups.get_mut(&id) {
                    group.persist(&change).map_err(|error| refused(id, error))?;
                }
                self.update(id, Update::of_change(&change, place));
            }
            Head::Compacted { group: id, up_to } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.compact(up_to).map_err(|error| refused(id, error))?;
                }
                self.update(id, [Update::Compact(up_to.index)]);
            }
            Head::Copied { group: id, first: _ } => {
                self.update(id, Run::of(&entries, place).map(Update::Move));
            }
            Head::Destroyed { group: id, incarnation } => {
                self.groups.remove(&id);
                self.stateless.remove(&id);
                self.lost.remove(&id);
                self.tombstones.insert(id, Tombstone { incarnation, record: place });
            }
            Head::Filler => {}
            Head::Lost { group: id, incarnation } => {
                let known = self.groups.remove(&id).map(|group| group.incarnation);
                self.stateless.remove(&id);
                self.tombstones.remove(&id);
                let latest = self.lost.entry(id).or_default();
                *latest = incarnation.max(known).max(*latest);
            }
        }
        Ok(())
    }

    fn set_state(&mut self, id: GroupId, state: State, at: RecordPlace) -> Result<(), StoreError> {
        let refused = |detail| damaged(at.index, &format!("group {id}: {detail}"));
        let destroyed = self.tombstones.remove(&id).map(|tombstone| tombstone.incarnation);
        let known = self.groups.remove(&id);
        if destroyed.is_some_and(|destroyed| destroyed >= state.incarnation)
            || known.as_ref().is_some_and(|known| known.incarnation > state.incarnation)
        {
            return Err(refused("its incarnation is superseded"));
        }
        let places = match known {
            Some(known) if known.incarnation == state.incarnation => known.places,
            Some(_) => SharedPlaces::default(),
            None => self.stateless.remove(&id).unwrap_or_default(),
        };
        let group = Group::of_state(state, at, places);
        self.groups.insert(id, group.ok_or_else(|| refused("its terms contradict each other"))?);
        Ok(())
    }

    fn update(&mut self, id: GroupId, updates: impl IntoIterator<Item = Update>) {
        let mut places = match self.groups.get(&id) {
            Some(group) => group.places.lock(),
            None => self.stateless.entry(id).or_default().lock(),
        };
        updates.into_iter().for_each(|update| places.apply(update));
    }

    /// Removes the groups that need a lost record, and returns them.
    fn take_damaged(&mut self) -> Result<Vec<(GroupId, Incarnation)>, StoreError> {
        let mut damaged = Vec::new();
        for (&id, &incarnation) in &self.lost {
            if self.groups.get(&id).is_some_and(|group| check_group(id, group).is_ok()) {
                continue;
            }
            self.stateless.remove(&id);
            let latest = self.groups.remove(&id).map(|group| group.incarnation).max(incarnation);
            damaged.push((id, latest.ok_or_else(|| without_state(id))?));
        }
        Ok(damaged)
    }

    /// Checks that every group is complete or known to be damaged. `last` is the last record.
    fn finish(mut self, last: LogIndex) -> Result<Contents, StoreError> {
        let damaged = self.take_damaged()?;
        let Self { groups, stateless, tombstones, lost: _ } = self;
        if let Some(&id) = stateless.keys().next() {
            return Err(without_state(id));
        }
        let mut live_bytes = tombstones.values().map(|tombstone| tombstone.record.bytes).sum();
        let mut ascending: Vec<_> = groups.iter().collect();
        ascending.sort_unstable_by_key(|&(&id, _)| id);
        for (&id, group) in ascending {
            check_group(id, group)?;
            live_bytes += group.state_record.bytes + group.places.lock().bytes();
        }
        let batch = Batch::after(last);
        let mut contents =
            Contents { groups, tombstones, damaged: BTreeMap::new(), live_bytes, batch };
        for (group, incarnation) in damaged {
            tracing::error!(%group, "the log of a group is damaged, and its data may be the last copy: only once another member has committed a write, destroy this member, and join the group again");
            contents.stage_damage(group, incarnation);
        }
        Ok(contents)
    }
}

fn check_group(id: GroupId, group: &Group) -> Result<(), StoreError> {
    let recovered = group.recovered();
    recovery::check(&recovered).map_err(|error| {
        let StoreError::Corrupt { detail, .. } = error else { return error };
        incomplete(id, &detail)
    })?;
    let (base, last) = (recovered.base, recovered.terms.last());
    if group.places.lock().cover(base.index, last.index) {
        return Ok(());
    }
    let detail =
        format!("the records do not have its entries after {base} up to {last}; {DAMAGE_ADVICE}");
    Err(incomplete(id, &detail))
}

fn without_state(id: GroupId) -> StoreError {
    incomplete(id, &format!("no record has its state; {DAMAGE_ADVICE}"))
}

fn incomplete(id: GroupId, detail: &str) -> StoreError {
    StoreError::Corrupt { what: format!("the log of group {id}"), detail: detail.to_owned() }
}
