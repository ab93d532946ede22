//! Executes the puts, deletions and comparisons of one command, whatever its format.
//!
//! [`native`](super::native) and [`etcd`](super::etcd) only translate operations and their results.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{KeyRange, Revision};

use super::store::Store;
use crate::error::{OperationError, ReadError};
use crate::etcd_types::LeaseId;
use crate::format::layout::Version;
use crate::read::budget::Budget;
use crate::read::view::View;
use crate::storage::{Before, Change, NewVersion, OperationCounts, Values};

/// The operations of one command. Their changes have one revision.
pub(super) struct Executor<'a> {
    pub(super) store: &'a mut Store,
    pub(super) budget: Budget,
    /// They count only if the command succeeds.
    pub(super) counts: OperationCounts,
    has_changed: bool,
    /// The number of keys before the transaction; `None` for a single operation, which fails before it changes a key.
    keys_before: Option<u64>,
}

/// Makes a version that was superseded part of an output; `None` if the command does not request it.
pub(super) type Returns<T> = Option<fn(&Version<'_>, Bytes, Values<'_>) -> Result<T, ReadError>>;

/// What a comparison requires of each key of its range, or of an absent key if there is none.
pub(super) struct Condition<'a> {
    pub(super) operand: Operand<'a>,
    /// Of the property of the key to the operand.
    pub(super) relation: fn(Ordering) -> bool,
}

/// A property of a key, and what it is compared with. An absent key has the numbers 0, and no value.
#[derive(Clone, Copy)]
pub(super) enum Operand<'a> {
    Value(&'a [u8]),
    Version(i128),
    Created(i128),
    Modified(i128),
    Lease(i128),
    /// A property that this release does not know. It equals every operand.
    Unknown,
}

impl<'a> Executor<'a> {
    /// Keeps all changes of `operations`, or none if they fail.
    pub(super) fn run<T, E>(
        store: &'a mut Store,
        budget: Budget,
        operations: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let counts = OperationCounts::default();
        let mut executor = Self { store, budget, counts, has_changed: false, keys_before: None };
        let outcome = operations(&mut executor);
        if outcome.is_ok() {
            executor.store.state.revision = executor.revision();
            executor.store.staged.commit();
            executor.store.unreported.operations += executor.counts;
        } else if let Some(keys) = executor.keys_before {
            executor.store.state.keys = keys;
            executor.store.staged.roll_back(executor.store.state.revision.next());
        }
        outcome
    }

    /// Must precede the first change of a command with several operations.
    pub(super) fn begin_txn(&mut self) {
        self.keys_before = Some(self.store.state.keys);
        self.store.staged.begin();
        self.counts.txns += 1;
    }

    /// The revision of the store with the changes so far.
    pub(super) const fn revision(&self) -> Revision {
        let before = self.store.state.revision;
        if self.has_changed { before.next() } else { before }
    }

    /// Sets a key. Returns its previous version.
    pub(super) fn put<T>(
        &mut self,
        key: &Bytes,
        value: Bytes,
        lease: Option<LeaseId>,
        returns: Returns<T>,
    ) -> Result<Option<T>, OperationError> {
        self.budget.charge_staged(key, &value)?;
        let at = self.store.state.revision.next();
        let view = self.store.view();
        let (old, mut previous) = (view.head(key)?, None);
        if let Some(returned) = returns.filter(|_| old.is_some())
            && let Some(record) = view.get(key)?
        {
            let version = record.version()?;
            self.budget.charge_output(key, version.value.len())?;
            if self.budget.keeps_output() {
                previous = Some(returned(&version, key.clone(), view.values())?);
            }
        }
        let set = NewVersion::after(old.map(|old| old.version), at, value, lease);
        let before = old.map(Before::of);
        self.store.set(key, set, before, at);
        self.counts.puts += 1;
        self.has_changed = true;
        Ok(previous)
    }

    /// Deletes every key of a range. Returns their number and their last versions.
    pub(super) fn delete<T>(
        &mut self,
        range: &KeyRange,
        returns: Returns<T>,
    ) -> Result<(u64, Vec<T>), OperationError> {
        let (mut keys, mut previous) = (Vec::new(), Vec::new());
        let view = self.store.view();
        view.for_each(range, None, &mut self.budget, |key, version, budget| {
            budget.charge_staged(key, &[])?;
            let key = Bytes::copy_from_slice(key);
            if let Some(returned) = returns {
                budget.charge_output(&key, version.value.len())?;
                if budget.keeps_output() {
                    previous.push(returned(version, key.clone(), view.values())?);
                }
            }
            // A staged version is read with its value, also if that is going to be apart.
            let stored = view.staged.get(&key).and_then(Change::stored).unwrap_or(*version);
            keys.push((key, Before::of(stored.head())));
            Ok(ControlFlow::Continue(()))
        })?;
        let at = self.store.state.revision.next();
        for (key, before) in &keys {
            self.store.remove(key, *before, at);
            self.has_changed = true;
        }
        self.counts.deletes += 1;
        Ok((keys.len() as u64, previous))
    }
}

impl Condition<'_> {
    pub(super) fn holds(
        &self,
        view: &View<'_>,
        range: &KeyRange,
        budget: &mut Budget,
    ) -> Result<bool, OperationError> {
        let is_of_value = matches!(self.operand, Operand::Value(_));
        if let (KeyRange::Key(key), false) = (range, is_of_value) {
            budget.charge_key()?;
            let version = view.head(key)?.map(|it| it.version).unwrap_or_default();
            return Ok(self.holds_for(&version, view)?);
        }
        let mut verdict = None;
        view.for_each(range, None, budget, |_, version, _| {
            let holds = *verdict.insert(self.holds_for(version, view)?);
            Ok(if holds { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        match verdict {
            Some(holds) => Ok(holds),
            None => Ok(!is_of_value && self.holds_for(&Version::default(), view)?),
        }
    }

    fn holds_for(&self, version: &Version<'_>, view: &View<'_>) -> Result<bool, ReadError> {
        Ok((self.relation)(match self.operand {
            Operand::Value(value) => view.values().read(version.value, |it| it.cmp(value))?,
            Operand::Version(number) => i128::from(version.version).cmp(&number),
            Operand::Created(number) => i128::from(version.created.get()).cmp(&number),
            Operand::Modified(number) => i128::from(version.modified.get()).cmp(&number),
            Operand::Lease(number) => version.lease.map_or(0, |it| it.get().into()).cmp(&number),
            Operand::Unknown => Ordering::Equal,
        }))
    }
}
