//! Changes that are applied, but not yet written.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::num::NonZero;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use crate::etcd_types::LeaseId;
use crate::etcd_types::store::change::Kind;
use crate::format::layout::{Head, Version};
use crate::format::sample::{self, Sample};
use crate::format::total::Totals;
use crate::format::value::{Reference, Value};

/// Memory for records that is kept from one batch to the next.
pub(crate) const KEPT_BYTES: usize = 64 << 10;

/// What a revision writes of a key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) at: Revision,
    /// `None` if the key was deleted.
    pub(crate) set: Option<NewVersion>,
}

/// A version that is not written yet. Its value is part of the command.
#[derive(Clone, Debug)]
pub(crate) struct NewVersion {
    pub(crate) created: Revision,
    pub(crate) version: u64,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) value: Bytes,
    /// The number of the value, if it is kept apart.
    pub(crate) number: Option<NonZero<u64>>,
}

impl NewVersion {
    /// The version that revision `at` writes after `old`.
    pub(crate) fn after(
        old: Option<Version<'_>>,
        at: Revision,
        value: Bytes,
        lease: Option<LeaseId>,
    ) -> Self {
        Self {
            created: old.map_or(at, |old| old.created),
            version: old.map_or(1, |old| old.version.saturating_add(1)),
            lease,
            value,
            number: None,
        }
    }

    pub(crate) fn reference(&self) -> Option<Reference> {
        self.number.map(|number| Reference { number, bytes: self.value.len() })
    }
}

/// What the indexes need of the version that a change supersedes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Before {
    pub(crate) lease: Option<LeaseId>,
    /// `None` if the version was not read.
    pub(crate) value_bytes: Option<usize>,
    pub(crate) apart: Option<Reference>,
}

impl Before {
    pub(crate) const fn of(head: Head) -> Self {
        Self { lease: head.version.lease, value_bytes: Some(head.value_bytes), apart: head.apart }
    }
}

/// A change for the index of changes.
#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
    /// `None` if the key did not exist.
    pub(crate) before: Option<Before>,
    /// Whether the same revision has changed the key before.
    pub(crate) is_repeated: bool,
}

impl Operation {
    pub(crate) const fn kind(&self) -> Kind {
        match (&self.change.set, &self.before) {
            (None, _) => Kind::Deleted,
            (Some(_), None) => Kind::Created,
            (Some(_), Some(_)) => Kind::Updated,
        }
    }
}

impl Change {
    /// The new version; `None` if the key was deleted.
    pub(crate) fn version(&self) -> Option<Version<'_>> {
        let NewVersion { created, version, lease, value, .. } = self.set.as_ref()?;
        Some(Version {
            created: *created,
            modified: self.at,
            version: *version,
            lease: *lease,
            value: Value::Inline(value),
        })
    }

    /// The same as its record has it.
    pub(crate) fn stored(&self) -> Option<Version<'_>> {
        let (version, apart) = (self.version()?, self.set.as_ref()?.reference());
        Some(Version { value: apart.map_or(version.value, Value::Apart), ..version })
    }
}

/// The last change of each key. It hides the versions on disk.
pub(crate) type Newest = BTreeMap<Bytes, Change>;

/// No staged changes: what readers on other threads use.
pub(crate) static EMPTY: Newest = BTreeMap::new();

/// The changes that the next batch writes.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    pub(crate) newest: Newest,
    /// Changes that a later revision of the same batch has superseded.
    superseded: Vec<(Bytes, Change)>,
    /// Bytes that were added since the last [`Staged::clear`], including those that were rolled
    /// back or replaced.
    bytes: u64,
    /// How to roll back the current transaction; `None` outside a transaction.
    undo: Option<Vec<Undo>>,
    /// All changes in their order; `None` unless the store is upgraded.
    operations: Option<Vec<Operation>>,
    /// The number of operations before the current transaction.
    committed_operations: usize,
    /// Of the versions that the changes supersede.
    samples: Vec<Sample>,
    /// Their number before the current transaction.
    committed_samples: usize,
    /// The values that these versions keep apart, each with the revision that supersedes it. The batch takes them.
    pub(crate) superseded_values: Vec<(Reference, Revision)>,
    /// Of the same versions. The batch takes them.
    pub(crate) totals: Totals,
    /// Records of the tables, in the order of their changes. `None` removes one.
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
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
    pub(crate) fn begin(&mut self) {
        self.undo = Some(Vec::new());
        self.committed_operations = self.operations().len();
        self.committed_samples = self.samples.len();
    }

    /// Keeps the changes since [`Staged::begin`].
    pub(crate) fn commit(&mut self) {
        self.undo = None;
    }

    /// Removes the changes since [`Staged::begin`], which are those of this revision.
    pub(crate) fn roll_back(&mut self, at: Revision) {
        if let Some(operations) = &mut self.operations {
            operations.truncate(self.committed_operations);
        }
        self.samples.truncate(self.committed_samples);
        self.totals.roll_back(at);
        while self.superseded_values.pop_if(|(_, superseded)| *superseded == at).is_some() {}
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
    pub(crate) fn change(&mut self, key: &Bytes, change: Change, before: Option<Before>) {
        let value_bytes = change.set.as_ref().map_or(0, |set| set.value.len());
        self.bytes += (size_of::<(Bytes, Change)>() + key.len() + value_bytes) as u64;
        let entry = self.newest.entry(key.clone());
        let is_repeated = matches!(&entry, Entry::Occupied(it) if it.get().at == change.at);
        if let Some(Before { value_bytes, apart, .. }) = before {
            let is_deleted = change.set.is_none();
            // The version of the same revision is never written. Its sample would replace that of the one before.
            let sample = |bytes| Sample::of(key, bytes, change.at, is_deleted);
            self.samples.extend(value_bytes.filter(|_| !is_repeated).and_then(sample));
            let bytes = |bytes| sample::superseded_bytes(key, bytes, is_deleted);
            self.totals.add(change.at, value_bytes.map(bytes));
            self.superseded_values.extend(apart.filter(|_| !is_repeated).map(|it| (it, change.at)));
        }
        if let Some(operations) = &mut self.operations {
            operations.push(Operation {
                key: key.clone(),
                change: change.clone(),
                before,
                is_repeated,
            });
            self.bytes += (size_of::<Operation>() + key.len()) as u64;
        }
        let undo = match entry {
            Entry::Vacant(place) => {
                place.insert(change);
                self.undo.is_some().then(|| Undo::Remove(key.clone()))
            }
            Entry::Occupied(place) => {
                let staged = place.into_mut();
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
    pub(crate) fn changes(&self) -> impl Iterator<Item = (&Bytes, &Change)> {
        let superseded = self.superseded.iter().map(|(key, change)| (key, change));
        superseded.chain(&self.newest)
    }

    /// Keeps the order of changes from now on.
    pub(crate) fn index_changes(&mut self) {
        self.operations.get_or_insert_default();
    }

    pub(crate) const fn indexes_changes(&self) -> bool {
        self.operations.is_some()
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        self.operations.as_deref().unwrap_or_default()
    }

    /// Writes or removes a record of the tables. A transaction does not roll that back.
    pub(crate) fn set_record<M: prost::Message>(&mut self, key: Vec<u8>, record: Option<&M>) {
        let record = record.map(M::encode_to_vec);
        self.bytes += (key.len() + record.as_ref().map_or(0, Vec::len)) as u64;
        self.records.push((key, record));
    }

    pub(crate) fn records(&self) -> &[(Vec<u8>, Option<Vec<u8>>)] {
        &self.records
    }

    pub(crate) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    /// Removes all changes.
    pub(crate) fn clear(&mut self) {
        self.newest.clear();
        self.superseded.clear();
        self.superseded.shrink_to(KEPT_BYTES / size_of::<(Bytes, Change)>());
        self.records.clear();
        self.samples.clear();
        if let Some(operations) = &mut self.operations {
            operations.clear();
            operations.shrink_to(KEPT_BYTES / size_of::<Operation>());
        }
        self.bytes = 0;
        self.undo = None;
    }

    /// Memory that the changes take up, in bytes, approximately.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }
}
