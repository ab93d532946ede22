//! Changes that are applied, but not yet written.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::layout::Version;
use crate::kv::data::Revision;

/// Memory for records that is kept from one batch to the next.
pub(super) const KEPT_BYTES: usize = 64 << 10;

/// What a revision writes of a key.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) at: Revision,
    /// `None` if the key was deleted.
    pub(super) set: Option<NewVersion>,
}

/// A version that is not written yet. Its value is part of the command.
#[derive(Debug)]
pub(super) struct NewVersion {
    pub(super) created: Revision,
    pub(super) version: u64,
    pub(super) value: Bytes,
}

impl Change {
    /// The new version; `None` if the key was deleted.
    pub(super) fn version(&self) -> Option<Version<'_>> {
        let NewVersion { created, version, value } = self.set.as_ref()?;
        Some(Version { created: *created, modified: self.at, version: *version, value })
    }
}

/// The last change of each key. It hides the versions on disk.
pub(super) type Newest = BTreeMap<Bytes, Change>;

/// No staged changes: what readers on other threads use.
pub(super) static EMPTY: Newest = BTreeMap::new();

/// The changes that the next batch writes.
#[derive(Debug, Default)]
pub(super) struct Staged {
    pub(super) newest: Newest,
    /// Changes that a later revision of the same batch has superseded.
    superseded: Vec<(Bytes, Change)>,
    /// Bytes that were added since the last [`Staged::clear`], including those that were rolled
    /// back or replaced.
    bytes: u64,
    /// How to roll back the current transaction; `None` outside a transaction.
    undo: Option<Vec<Undo>>,
}

#[derive(Debug)]
enum Undo {
    /// The key had no staged change.
    Remove(Bytes),
    /// The same transaction had changed the key before.
    Replace(Bytes, Change),
    /// The change before is the last one of the superseded ones.
    TakeBack,
}

impl Staged {
    /// Begins a transaction.
    pub(super) fn begin(&mut self) {
        self.undo = Some(Vec::new());
    }

    /// Keeps the changes since [`Staged::begin`].
    pub(super) fn commit(&mut self) {
        self.undo = None;
    }

    /// Removes the changes since [`Staged::begin`].
    pub(super) fn roll_back(&mut self) {
        for undo in self.undo.take().unwrap_or_default().into_iter().rev() {
            match undo {
                Undo::Remove(key) => {
                    self.newest.remove(&key);
                }
                Undo::Replace(key, before) => {
                    self.newest.insert(key, before);
                }
                Undo::TakeBack => self.newest.extend(self.superseded.pop()),
            }
        }
    }

    /// Changes a key. Revisions do not fall from one call to the next.
    pub(super) fn change(&mut self, key: &Bytes, change: Change) {
        let value_bytes = change.set.as_ref().map_or(0, |set| set.value.len());
        self.bytes += (size_of::<(Bytes, Change)>() + key.len() + value_bytes) as u64;
        let undo = match self.newest.get_mut(key) {
            None => {
                self.newest.insert(key.clone(), change);
                self.undo.is_some().then(|| Undo::Remove(key.clone()))
            }
            Some(staged) => {
                let before = std::mem::replace(staged, change);
                if before.at < staged.at {
                    self.superseded.push((key.clone(), before));
                    Some(Undo::TakeBack)
                } else {
                    // No reader sees a state between two changes of one transaction.
                    Some(Undo::Replace(key.clone(), before))
                }
            }
        };
        if let Some(undone) = &mut self.undo {
            undone.extend(undo);
        }
    }

    /// Every change, at most one for each key and revision.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&Bytes, &Change)> {
        let superseded = self.superseded.iter().map(|(key, change)| (key, change));
        superseded.chain(&self.newest)
    }

    /// Removes all changes.
    pub(super) fn clear(&mut self) {
        self.newest.clear();
        self.superseded.clear();
        self.bytes = 0;
        self.undo = None;
    }

    /// Memory that the changes take up, in bytes, approximately.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }
}
