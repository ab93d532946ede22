//! Grants and ends leases. No time is involved: the leader decides when a lease has expired.

use bytes::Bytes;
use raft_core::LogIndex;

use crate::access::Grants;
use crate::apply::store::Store;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::TxnRequest;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::store::{Expire, Lease};
use crate::etcd_types::{Code, Error, LeaseId};
use crate::format::memory_bounds::MemoryBounds;
use crate::format::record_keys;
use crate::format::record_keys::LEASE;
use crate::storage::Before;

/// The most keys that one command deletes for leases. A lease with more ends in several revisions, so that other
/// commands are applied in between. A part of the rules of version 3.
const STEP_KEYS: usize = 10_000;
const STEP_BYTES: u64 = 16 << 20;
/// The copies of such a key in the records, the indexes and the write buffers. A part of the rules of version 6.
const KEY_COPIES: u64 = 16;

/// The keys that one command deletes at most, and their length together.
#[derive(Clone, Copy)]
struct Step {
    keys_max: usize,
    bytes_max: u64,
}

impl Step {
    fn of(keys_max: usize, bounds: MemoryBounds) -> Self {
        Self { keys_max, bytes_max: (bounds.work_bytes_max / KEY_COPIES).clamp(1, STEP_BYTES) }
    }
}

pub(super) fn grant(store: &mut Store, lease: Lease, at: LogIndex) -> Result<(), Error> {
    if lease.id == 0 {
        return Err(Error::LEASE_NOT_FOUND);
    }
    if store.database.tables().leases.get(lease.id).is_some() {
        return Err(Error::LEASE_EXISTS);
    }
    put(store, Lease { granted_at: at.get(), ending_from: None, ..lease });
    Ok(())
}

/// Returns the index of its grant if it has keys left.
pub(super) fn revoke(
    store: &mut Store,
    id: i64,
    bounds: MemoryBounds,
) -> Result<Option<u64>, CallError> {
    let step = Step::of(STEP_KEYS, bounds);
    let lease = store.database.tables().leases.get(id).cloned().ok_or(Error::LEASE_NOT_FOUND)?;
    store.write_for_reads()?;
    let (keys, granted_at) = (next_keys(store, &lease, step)?, lease.granted_at);
    Ok((!end(store, lease, keys, step)?).then_some(granted_at))
}

/// Ends a lease in one revision, as etcd does.
pub(super) fn revoke_at_once(store: &mut Store, id: i64) -> Result<(), CallError> {
    let lease = store.database.tables().leases.get(id).cloned().ok_or(Error::LEASE_NOT_FOUND)?;
    store.write_for_reads()?;
    let keys = store.database.attached_keys(id, &[], usize::MAX, u64::MAX)?;
    if end(store, lease, keys, Step::of(usize::MAX, MemoryBounds::NONE))? {
        return Ok(());
    }
    Err(Error::new(Code::ResourceExhausted, "the keys of the lease do not fit one revision").into())
}

/// Ends the first of these leases, as far as one step reaches.
pub(super) fn expire(
    store: &mut Store,
    expire: &Expire,
    bounds: MemoryBounds,
) -> Result<(), ReadError> {
    let keys_max = expire.keys_max.map_or(STEP_KEYS, |keys| STEP_KEYS.min(keys as usize));
    let step = Step::of(keys_max, bounds);
    store.write_for_reads()?;
    let (mut deleted, mut bytes) = (0, 0);
    for granted_at in &expire.granted_at {
        let Some(lease) = store.database.tables().leases.granted_at(*granted_at).cloned() else {
            continue;
        };
        let keys = next_keys(store, &lease, step)?;
        bytes += keys.iter().map(|key| key.len() as u64).sum::<u64>();
        if deleted > 0 && (deleted + keys.len() > keys_max || bytes > step.bytes_max) {
            break;
        }
        deleted += keys.len();
        if !end(store, lease, keys, step)? {
            break;
        }
    }
    Ok(())
}

/// Whoever attaches a key to a lease, or revokes it, must be permitted to write all its keys.
pub(super) fn permit_keys(store: &mut Store, op: &Op, grants: &Grants) -> Result<(), CallError> {
    if grants.has_all_keys() {
        return Ok(());
    }
    let leases = op.leases();
    if !leases.is_empty() {
        store.write_for_reads()?;
    }
    leases.into_iter().try_for_each(|lease| store.database.permit_lease(lease, grants))
}

impl Op {
    /// The leases that it attaches keys to or revokes.
    pub fn leases(&self) -> Vec<i64> {
        let mut leases = Vec::new();
        if let Self::Put(put) = self {
            leases.push(put.lease);
        } else if let Self::Revoke(revoke) = self {
            leases.push(revoke.id);
        } else if let Self::Txn(txn) = self {
            add_leases(txn, &mut leases);
        }
        leases.retain(|lease| *lease != 0);
        leases.sort_unstable();
        leases.dedup();
        leases
    }
}

fn add_leases(txn: &TxnRequest, leases: &mut Vec<i64>) {
    for op in txn.ops() {
        match op {
            Request::RequestPut(put) => leases.push(put.lease),
            Request::RequestTxn(nested) => add_leases(nested, leases),
            Request::RequestRange(_) | Request::RequestDeleteRange(_) => {}
        }
    }
}

/// The keys of the next step, and one more if there is one.
fn next_keys(store: &Store, lease: &Lease, step: Step) -> Result<Vec<Bytes>, ReadError> {
    let from = lease.ending_from.as_deref().unwrap_or_default();
    store.database.attached_keys(lease.id, from, step.keys_max + 1, step.bytes_max)
}

/// Deletes the keys of one step at one revision. Returns whether the lease has ended.
fn end(
    store: &mut Store,
    lease: Lease,
    mut keys: Vec<Bytes>,
    Step { keys_max, bytes_max }: Step,
) -> Result<bool, ReadError> {
    // The size of the keys bounds a step too.
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        let fitted = bytes < bytes_max;
        bytes += key.len() as u64;
        fitted
    };
    let step = keys.iter().take(keys_max).take_while(fits).count();
    let ending_from = keys.drain(step..).next();
    let at = store.state.revision.next();
    store.unreported.operations.deletes += keys.len() as u64;
    for key in &keys {
        let has_values = store.database.value_numbers().is_enabled();
        let apart = if has_values { store.view().values().of_leased(key)? } else { None };
        // The values may have gigabytes. The sweep looks them up.
        store.remove(key, Before { lease: LeaseId::new(lease.id), value_bytes: None, apart }, at);
        store.state.revision = at;
    }
    if ending_from.is_some() {
        put(store, Lease { ending_from, ..lease });
        return Ok(false);
    }
    remove(store, lease.id);
    Ok(true)
}

pub(super) fn put(store: &mut Store, lease: Lease) {
    store.staged.set_record(record_keys::table(LEASE, &lease.id.to_be_bytes()), Some(&lease));
    store.database.tables_mut().leases.insert(lease);
}

pub(super) fn remove(store: &mut Store, id: i64) {
    store.staged.set_record::<Lease>(record_keys::table(LEASE, &id.to_be_bytes()), None);
    store.database.tables_mut().leases.remove(id);
}
