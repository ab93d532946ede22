//! The groups and tombstones of a shared log, and the records that change them.

use std::collections::BTreeMap;

use raft_core::ports::StoreError;
use raft_core::{BrokenMark, Entry, GroupId, Incarnation, LogId, Persist};
use rustc_hash::FxHashMap;

use super::batch::Batch;
use super::group::Group;
use super::places::{Run, Update};
use super::record::{Head, RecordPlace};
use crate::host_group::HOST_GROUP;

/// The contents with all staged changes. A method that returns an error has changed nothing.
#[derive(Debug)]
pub(super) struct Contents {
    /// Their order must not reach the disk or a caller: simulations are deterministic.
    pub(super) groups: FxHashMap<GroupId, Group>,
    pub(super) tombstones: BTreeMap<GroupId, Tombstone>,
    /// The groups that have lost a record. No group is in two of these maps.
    pub(super) damaged: BTreeMap<GroupId, Tombstone>,
    /// The bytes of the tombstones, and of the last `State` record and the places of each group.
    pub(super) live_bytes: u64,
    pub(super) batch: Batch,
}

/// What is left of a destroyed or damaged group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tombstone {
    pub(super) incarnation: Incarnation,
    /// Its last `Destroyed` or `Lost` record.
    pub(super) record: RecordPlace,
}

impl Contents {
    pub(super) fn create(
        &mut self,
        id: GroupId,
        incarnation: Incarnation,
    ) -> Result<(), StoreError> {
        let refuse =
            |reason: &str| Err(StoreError::Invalid(format!("cannot create group {id}: {reason}")));
        if id == HOST_GROUP {
            return refuse("that id is reserved for the host");
        }
        if self.groups.contains_key(&id) {
            return refuse("it exists");
        }
        if self.damaged.contains_key(&id) {
            return refuse("its log is damaged: destroy it first");
        }
        if let Some(&Tombstone { incarnation: destroyed, record }) = self.tombstones.get(&id) {
            if incarnation <= destroyed {
                return refuse(&format!(
                    "incarnation {incarnation} is not later than {destroyed}, which was destroyed"
                ));
            }
            self.live_bytes -= record.bytes;
            self.tombstones.remove(&id);
        }
        self.groups.insert(id, Group::new(incarnation));
        self.stage_state(id);
        Ok(())
    }

    pub(super) fn persist(&mut self, id: GroupId, change: &Persist) -> Result<(), StoreError> {
        let group = self.groups.get_mut(&id).ok_or_else(|| missing(id))?;
        group.persist(change).map_err(|error| in_group(id, error))?;
        let record = self.batch.push(&Head::of_change(id, change), &change.entries);
        for update in Update::of_change(change, record) {
            self.batch.update(&group.places, update);
        }
        Ok(())
    }

    pub(super) fn compact(&mut self, id: GroupId, up_to: LogId) -> Result<(), StoreError> {
        let group = self.groups.get_mut(&id).ok_or_else(|| missing(id))?;
        if group.compact(up_to).map_err(|error| in_group(id, error))? {
            self.batch.push(&Head::Compacted { group: id, up_to }, &[]);
            self.batch.update(&group.places, Update::Compact(up_to.index));
        }
        Ok(())
    }

    pub(super) fn destroy(&mut self, id: GroupId) -> Result<(), StoreError> {
        if let Some(Tombstone { incarnation, record }) = self.damaged.remove(&id) {
            self.live_bytes -= record.bytes;
            self.stage_tombstone(id, incarnation);
            return Ok(());
        }
        let group = self.groups.remove(&id).ok_or_else(|| missing(id))?;
        self.live_bytes -= group.state_record.bytes;
        self.batch.update(&group.places, Update::Clear);
        self.stage_tombstone(id, group.incarnation);
        Ok(())
    }

    pub(super) fn mark_fixed(&mut self, id: GroupId) -> Option<BrokenMark> {
        let mark = self.groups.get_mut(&id)?.broken.take()?;
        self.stage_state(id);
        Some(*mark)
    }

    /// Stages the state of a group that exists. Only the entries of its earlier records are needed then.
    pub(super) fn stage_state(&mut self, id: GroupId) {
        let group = self.groups.get_mut(&id).expect("the caller has found the group");
        let record = self.batch.push(&Head::State { group: id, state: group.state().into() }, &[]);
        self.live_bytes = self.live_bytes - group.state_record.bytes + record.bytes;
        group.state_record = record;
    }

    /// Stages a tombstone, or a copy of one.
    pub(super) fn stage_tombstone(&mut self, id: GroupId, incarnation: Incarnation) {
        let record = self.batch.push(&Head::Destroyed { group: id, incarnation }, &[]);
        let replaced = self.tombstones.insert(id, Tombstone { incarnation, record });
        self.live_bytes -= replaced.map_or(0, |tombstone| tombstone.record.bytes);
        self.live_bytes += record.bytes;
    }

    /// Stages the mark of a damaged group, or a copy of it. Without the mark the group would be forgotten once its records are
    /// cleaned, and could be created again with the incarnation that has voted.
    pub(super) fn stage_damage(&mut self, id: GroupId, incarnation: Incarnation) {
        let record =
            self.batch.push(&Head::Lost { group: id, incarnation: Some(incarnation) }, &[]);
        let replaced = self.damaged.insert(id, Tombstone { incarnation, record });
        self.live_bytes -= replaced.map_or(0, |mark| mark.record.bytes);
        self.live_bytes += record.bytes;
    }

    /// Stages a copy of contiguous entries of a group that exists. No change of it may be staged.
    pub(super) fn stage_copy(&mut self, id: GroupId, entries: &[Entry]) {
        let group = self.groups.get(&id).expect("the caller has found the group");
        let first = entries.first().expect("a copy has entries").index();
        let record = self.batch.push(&Head::Copied { group: id, first }, entries);
        let run = Run::of(entries, record).expect("a copy has entries");
        self.batch.update(&group.places, Update::Move(run));
    }
}

fn missing(id: GroupId) -> StoreError {
    StoreError::Invalid(format!("group {id} does not exist"))
}

fn in_group(id: GroupId, error: StoreError) -> StoreError {
    let StoreError::Invalid(reason) = error else { return error };
    StoreError::Invalid(format!("group {id}: {reason}"))
}
