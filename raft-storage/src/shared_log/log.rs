//! The public face of a shared log.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{BrokenMark, GroupId, Incarnation, LogId, Persist, Recovered};

use super::clean::{Cleaner, Room};
use super::contents::Contents;
use super::group::Group;
use super::options::SharedLogOptions;
use super::read::{GroupReader, ReaderPool};
use super::recover::recover;

/// The logs of many groups in one store.
///
/// [`create`](Self::create), [`persist`](Self::persist), [`compact`](Self::compact) and
/// [`destroy`](Self::destroy) only stage a change, without I/O. Their [`StoreError::Invalid`] concerns one
/// group: nothing of the call is staged, and all groups continue. [`sync`](Self::sync) makes the staged changes
/// durable; dropping the log discards them.
///
/// After an error of `sync` or [`clean`](Self::clean), the log and its readers refuse all calls.
pub struct SharedLog {
    store: Box<dyn LogStore>,
    /// For the cleaning, which must not wait for a reader of the pool.
    reader: Box<dyn LogReader>,
    pool: Arc<ReaderPool>,
    contents: Contents,
    cleaner: Cleaner,
}

/// The space that a [`SharedLog`] takes. The store may need more, because it frees whole files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SharedLogUsage {
    /// The durable records that are not compacted.
    pub stored_bytes: u64,
    /// An estimate of the part of them that the groups and tombstones need.
    pub live_bytes: u64,
    /// What cleaning has copied since the log was opened; never falls.
    pub copied_bytes: u64,
}

impl SharedLog {
    /// Recovers a store, which is empty or that of a shared log, and reads all of its records.
    ///
    /// # Errors
    /// When the store fails, has damage that it cannot attribute to [single groups](Self::damaged), or is the log of a
    /// single node.
    pub fn open(
        mut store: Box<dyn LogStore>,
        options: SharedLogOptions,
    ) -> Result<Self, StoreError> {
        let recovered = store.recover()?;
        let (mut reader, pool) = (store.reader(), Arc::new(ReaderPool::new(&*store)));
        let (contents, stored_bytes) = recover(&recovered, &mut *reader)?;
        let cleaner = Cleaner::new(options, recovered.base.index, stored_bytes);
        Ok(Self { store, reader, pool, contents, cleaner })
    }

    /// The groups that exist, ascending. Includes staged changes.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, Incarnation)> + use<> {
        let groups = self.contents.groups.iter().map(|(&id, group)| (id, group.incarnation));
        let mut groups: Vec<_> = groups.collect();
        groups.sort_unstable();
        groups.into_iter()
    }

    /// The groups that were destroyed and not created again, ascending. Includes staged changes.
    pub fn tombstones(&self) -> impl Iterator<Item = (GroupId, Incarnation)> {
        self.contents.tombstones.iter().map(|(&id, tombstone)| (id, tombstone.incarnation))
    }

    /// The groups that have lost a record which they need, ascending. They may have lost a vote or an acknowledged entry,
    /// so they are not among the [`groups`](Self::groups), and can only be [destroyed](Self::destroy).
    pub fn damaged(&self) -> impl Iterator<Item = (GroupId, Incarnation)> {
        self.contents.damaged.iter().map(|(&id, mark)| (id, mark.incarnation))
    }

    /// The contents of the log of a group, with staged changes; `None` if it does not exist. Needs no I/O.
    #[must_use]
    pub fn recovered(&self, group: GroupId) -> Option<Recovered> {
        self.contents.groups.get(&group).map(Group::recovered)
    }

    /// Stages the creation of a group with an empty log.
    ///
    /// # Errors
    /// When the group exists or is [`HOST_GROUP`](super::HOST_GROUP), or the incarnation is not later than
    /// that of its tombstone.
    pub fn create(&mut self, group: GroupId, incarnation: Incarnation) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        self.contents.create(group, incarnation)
    }

    /// Stages a change of the log of a group.
    ///
    /// # Errors
    /// When the group does not exist, or the change violates a rule of its log. That includes what other
    /// stores refuse only at the next start: an invalid membership, a term below that of the last entry, and
    /// a commit index after it.
    pub fn persist(&mut self, group: GroupId, change: &Persist) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        self.contents.persist(group, change)
    }

    /// Stages the removal of the entries of a group up to and including `up_to`, unless they are removed.
    ///
    /// # Errors
    /// When the group does not exist, or its log does not hold that entry.
    pub fn compact(&mut self, group: GroupId, up_to: LogId) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        self.contents.compact(group, up_to)
    }

    /// Stages the removal of a group. A tombstone with its incarnation stays until it is created again.
    ///
    /// # Errors
    /// When the group does not exist.
    pub fn destroy(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        self.contents.destroy(group)
    }

    /// Stages the removal of the broken mark of a group, and returns the mark if there is one.
    pub fn mark_fixed(&mut self, group: GroupId) -> Option<BrokenMark> {
        self.pool.poison.check().ok()?;
        self.contents.mark_fixed(group)
    }

    /// Whether [`sync`](Self::sync) has something to write.
    #[must_use]
    pub fn has_staged(&self) -> bool {
        !self.contents.batch.is_empty()
    }

    /// The size of what it would write. Bound it: a store in files refuses 4 GiB.
    #[must_use]
    pub const fn staged_bytes(&self) -> u64 {
        self.contents.batch.bytes()
    }

    /// Makes all staged changes durable or none, with one persist of the store. Then readers see them. Does
    /// not call the store if nothing is staged.
    ///
    /// # Errors
    /// When the store fails: the host must stop.
    pub fn sync(&mut self) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        if !self.has_staged() {
            return Ok(());
        }
        let Contents { batch, live_bytes, .. } = &mut self.contents;
        let batch_bytes = batch.bytes();
        let outcome = batch.write(&mut *self.store, live_bytes);
        self.stop_on_error(outcome)?;
        self.cleaner.on_sync(batch_bytes);
        Ok(())
    }

    /// Takes one bounded step of freeing space, which may stage records. Does nothing while changes are staged.
    ///
    /// Call it after the opening and after each sync, and sync again if [`has_staged`](Self::has_staged).
    /// Without other changes that loop ends.
    ///
    /// # Errors
    /// When the store fails or is damaged: the host must stop.
    pub fn clean(&mut self) -> Result<(), StoreError> {
        self.pool.poison.check()?;
        if self.has_staged() {
            return Ok(());
        }
        let outcome = self.cleaner.step(&mut self.contents, &mut *self.store, &mut *self.reader);
        self.stop_on_error(outcome)
    }

    /// Tells the next calls of [`clean`](Self::clean) how much they may write. Cleaning pauses at a record whose copy does
    /// not fit. While the disk `is_low` on space, cleaning ignores most of the slack and frees nearly all unneeded records.
    pub fn set_room(&mut self, bytes: u64, is_low: bool) {
        self.cleaner.room = Room { bytes, is_low };
        if is_low {
            self.store.release_spare_space();
        }
    }

    /// The [directory](LogStore::directory) of the store.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        self.store.directory().map(Path::new)
    }

    /// The space that the log takes.
    #[must_use]
    pub fn usage(&self) -> SharedLogUsage {
        SharedLogUsage {
            stored_bytes: self.cleaner.stored_bytes(),
            live_bytes: self.contents.live_bytes,
            copied_bytes: self.cleaner.copied_bytes(),
        }
    }

    /// A reader of the durable entries of the incarnation of a group that exists now. It returns no entries if
    /// there is none, or once that is destroyed.
    ///
    /// A reader is small and does not keep the store open: it returns an error once the log is dropped. Readers
    /// may be used on several threads at a time.
    #[must_use]
    pub fn reader(&self, group: GroupId) -> Box<dyn LogReader> {
        let places = self.contents.groups.get(&group).map(|group| group.places.clone());
        let (places, pool) = (places.unwrap_or_default(), Arc::downgrade(&self.pool));
        Box::new(GroupReader { group, places, pool })
    }

    fn stop_on_error(&self, outcome: Result<(), StoreError>) -> Result<(), StoreError> {
        self.pool.poison.on_error(Path::new("the shared log"), outcome)
    }
}

impl fmt::Debug for SharedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedLog")
            .field("groups", &self.contents.groups.len())
            .field("tombstones", &self.contents.tombstones.len())
            .field("usage", &self.usage())
            .finish_non_exhaustive()
    }
}
