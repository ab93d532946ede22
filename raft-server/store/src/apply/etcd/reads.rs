//! Comparisons and ranges of transactions, in the log and outside of it.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{Revision, Rules, StoreRefusal};

use crate::access::Grants;
use crate::apply::changes::Attached;
use crate::apply::executor::{Condition, Operand};
use crate::error::CallError;
use crate::etcd_types::etcd::compare::{self, CompareResult, CompareTarget};
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::response_op::Response;
use crate::etcd_types::etcd::{
    Compare, RangeRequest, RangeResponse, ResponseOp, TxnRequest, TxnResponse,
};
use crate::etcd_types::{Error, Interval, header_at, key_range, revision_of};
use crate::format::layout::State;
use crate::format::memory_bounds::{MemoryBounds, RETURNED_KEY_BYTES};
use crate::read::budget::Budget;
use crate::read::reader;
use crate::read::reader::KvReader;
use crate::read::selection::Selection;
use crate::read::view::View;
use crate::storage::Database;

/// The operations that a transaction runs. All comparisons, nested ones too, see the state before it.
pub(super) struct Path<'a> {
    pub(super) succeeded: bool,
    pub(super) steps: Vec<Step<'a>>,
}

pub(super) enum Step<'a> {
    Op(&'a Request),
    Nested(Path<'a>),
}

impl<'a> Path<'a> {
    pub(super) fn of(
        view: &View<'_>,
        txn: &'a TxnRequest,
        budget: &mut Budget,
    ) -> Result<Self, CallError> {
        let mut succeeded = true;
        for compare in &txn.compare {
            let keys = key_range(&compare.key, &compare.range_end);
            succeeded = succeeded && condition(compare).holds(view, &keys, budget)?;
        }
        let ops = if succeeded { &txn.success } else { &txn.failure };
        let steps = ops.iter().filter_map(|op| op.request.as_ref()).map(|request| match request {
            Request::RequestTxn(nested) => Self::of(view, nested, budget).map(Step::Nested),
            Request::RequestRange(_) | Request::RequestPut(_) | Request::RequestDeleteRange(_) => {
                Ok(Step::Op(request))
            }
        });
        Ok(Self { succeeded, steps: steps.collect::<Result<_, _>>()? })
    }

    /// Passes the operations to `check`, in their order.
    pub(super) fn check(
        &self,
        check: &dyn Fn(&Request) -> Result<(), CallError>,
    ) -> Result<(), CallError> {
        self.steps.iter().try_for_each(|step| match step {
            Step::Op(request) => check(request),
            Step::Nested(path) => path.check(check),
        })
    }

    /// Checks that the revisions of all ranges can be read. Unlike a range outside of a transaction, etcd compares a
    /// negative one with the compact revision, which is -1 before the first compaction.
    pub(super) fn check_revisions(&self, state: &State) -> Result<(), CallError> {
        let compacted = if state.compact_revision == Revision::ZERO { -1 } else { 0 };
        self.check(&|request| {
            let Request::RequestRange(range) = request else { return Ok(()) };
            if range.revision < compacted {
                return Err(Error::COMPACTED.into());
            }
            Ok(revision_of(range.revision).map_or(Ok(()), |it| state.check_revision(it))?)
        })
    }
}

/// Reads a range whose revision is checked. `newest` is the revision of its header. Keys that the budget does not keep are
/// counted in the same way, and left out.
pub(super) fn range(
    view: &View<'_>,
    request: &RangeRequest,
    newest: Revision,
    budget: &mut Budget,
) -> Result<RangeResponse, CallError> {
    let is_sorted = request.is_sorted();
    let kept_bytes_max = if is_sorted { u64::MAX } else { budget.kept_bytes_left() };
    let mut selection =
        Selection::new(request, usize::try_from(kept_bytes_max).unwrap_or(usize::MAX));
    let bytes_max = budget.rules().output_bytes_max;
    let keys = key_range(&request.key, &request.range_end);
    view.for_each(&keys, revision_of(request.revision), budget, |key, version, budget| {
        selection.add(key, version, view.values())?;
        let bytes = selection.selected_bytes() as u64;
        if bytes > bytes_max {
            return Err(StoreRefusal::TooLarge { bytes_max }.into());
        }
        if is_sorted {
            budget.check_work(bytes)?;
        } else {
            budget.check_output(bytes)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let selected = selection.finish();
    let mut kvs: Vec<_> = selected.keys.into_iter().map(|selected| selected.kv).collect();
    kvs.iter().try_for_each(|kv| budget.charge_output(&kv.key, kv.value.len()))?;
    if let Some(tail) = selected.tail {
        budget.charge_outputs(tail.keys as u64, tail.content_bytes as u64)?;
    }
    if !budget.keeps_output() {
        kvs = Vec::new();
    }
    let count = i64::try_from(selected.count).unwrap_or(i64::MAX);
    Ok(RangeResponse { header: header_at(newest), kvs, more: selected.more, count })
}

/// An operand of another property than the target counts as 0, or as empty.
fn condition(compare: &Compare) -> Condition<'_> {
    use CompareTarget::{Create, Lease, Mod, Value, Version};
    use compare::Operand as Given;
    let number = match (compare.target(), &compare.operand) {
        (Version, Some(Given::Version(number)))
        | (Create, Some(Given::CreateRevision(number)))
        | (Mod, Some(Given::ModRevision(number)))
        | (Lease, Some(Given::Lease(number))) => (*number).into(),
        _ => 0,
    };
    let operand = match (CompareTarget::try_from(compare.target), &compare.operand) {
        (Ok(Version), _) => Operand::Version(number),
        (Ok(Create), _) => Operand::Created(number),
        (Ok(Mod), _) => Operand::Modified(number),
        (Ok(Lease), _) => Operand::Lease(number),
        (Ok(Value), Some(Given::Value(value))) => Operand::Value(value),
        (Ok(Value), _) => Operand::Value(&[]),
        (Err(_), _) => Operand::Unknown,
    };
    let relation = match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => Ordering::is_eq,
        Ok(CompareResult::Greater) => Ordering::is_gt,
        Ok(CompareResult::Less) => Ordering::is_lt,
        Ok(CompareResult::NotEqual) => Ordering::is_ne,
        Err(_) => |_| true,
    };
    Condition { operand, relation }
}

impl KvReader {
    /// Executes a transaction that has only ranges, or refuses it beyond these bounds. May wait for the disk.
    pub fn read_only_txn(
        &self,
        txn: &TxnRequest,
        bounds: MemoryBounds,
    ) -> Result<TxnResponse, CallError> {
        let database = self.database();
        let (snapshot, state, _hold) = database.held_snapshot()?;
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let (mut budget, mut responses) = (Budget::new(&Rules::V3, bounds), Vec::new());
        let path = Path::of(&view, txn, &mut budget)?;
        path.check_revisions(&state)?;
        for step in &path.steps {
            if let Step::Op(Request::RequestRange(request)) = step {
                let response = range(&view, request, state.revision, &mut budget)?;
                responses.push(ResponseOp { response: Some(Response::ResponseRange(response)) });
            }
        }
        let header = header_at(state.revision);
        Ok(TxnResponse { header, succeeded: path.succeeded, responses })
    }

    /// The keys of a lease, ascending, unless they exceed the bound on an output. May wait for the disk.
    pub fn attached_keys(&self, lease: i64) -> Result<Vec<Bytes>, CallError> {
        let bytes_max = self.memory_bounds().output_bytes_max;
        let keys_max = usize::try_from(bytes_max / RETURNED_KEY_BYTES + 1).unwrap_or(usize::MAX);
        let keys = self.database().attached_keys(lease, &[], keys_max, bytes_max)?;
        if keys.iter().map(|key| RETURNED_KEY_BYTES + key.len() as u64).sum::<u64>() > bytes_max {
            return Err(StoreRefusal::TooLarge { bytes_max }.into());
        }
        Ok(keys)
    }

    /// Checks that a client may write all keys of a lease. May wait for the disk.
    pub fn permit_lease(&self, lease: i64, grants: &Grants) -> Result<(), CallError> {
        self.database().permit_lease(lease, grants)
    }
}

impl Database {
    /// Reads one key for each interval of keys that the client may write, and passes few former keys in them.
    pub(super) fn permit_lease(&self, lease: i64, grants: &Grants) -> Result<(), CallError> {
        let after = |key: &Bytes| grants.writable_from(key).map_err(Error::from);
        let mut rest = Some(Bytes::new());
        while let Some(start) = rest {
            rest = match self.next_attached(lease, &start)? {
                Attached::Key(key) => after(&key)?,
                Attached::None => None,
                Attached::GivenUp if after(&start).is_ok() => after(&start)?,
                Attached::GivenUp => {
                    let gap = Interval { end: grants.next_writable(&start), start };
                    match self.attached_within(lease, &gap)? {
                        Attached::Key(key) => after(&key)?,
                        Attached::None | Attached::GivenUp => gap.end,
                    }
                }
            };
        }
        Ok(())
    }
}
