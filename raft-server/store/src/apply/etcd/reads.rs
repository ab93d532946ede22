//! Comparisons and ranges of transactions, in the log and outside of it.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{Revision, Rules, StoreRefusal};

use crate::access::Grants;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::compare::{CompareResult, CompareTarget, Operand};
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::response_op::Response;
use crate::etcd_types::etcd::{
    Compare, RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use crate::etcd_types::{Error, key_range, revision_of};
use crate::format::layout::{State, Version};
use crate::read::budget::Budget;
use crate::read::reader;
use crate::read::reader::KvReader;
use crate::read::selection::Selection;
use crate::read::view::View;
use crate::storage::database::Database;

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
            succeeded = succeeded && holds(view, compare, budget)?;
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

/// Reads a range whose revision is checked. `newest` is the revision of its header.
pub(super) fn range(
    view: &View<'_>,
    request: &RangeRequest,
    newest: Revision,
    budget: &mut Budget,
) -> Result<RangeResponse, CallError> {
    let mut selection = Selection::new(request, usize::MAX);
    let bytes_max = budget.rules().output_bytes_max;
    let keys = key_range(&request.key, &request.range_end);
    view.for_each(&keys, revision_of(request.revision), budget, |key, version, _| {
        selection.offer(key, version);
        if selection.kept_bytes() as u64 > bytes_max {
            return Err(StoreRefusal::TooLarge { bytes_max }.into());
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let selected = selection.finish();
    let kvs: Vec<_> = selected.keys.into_iter().map(|selected| selected.kv).collect();
    kvs.iter().try_for_each(|kv| budget.charge_output(&kv.key, &kv.value))?;
    let count = i64::try_from(selected.count).unwrap_or(i64::MAX);
    Ok(RangeResponse { header: ResponseHeader::at(newest), kvs, more: selected.more, count })
}

/// Whether a comparison holds for every key of its range, or for an absent key if there is none.
fn holds(view: &View<'_>, compare: &Compare, budget: &mut Budget) -> Result<bool, CallError> {
    let mut verdict = None;
    view.for_each(&key_range(&compare.key, &compare.range_end), None, budget, |_, version, _| {
        let holds = *verdict.insert(holds_for(compare, version));
        Ok(if holds { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    let absent =
        || compare.target() != CompareTarget::Value && holds_for(compare, &Version::default());
    Ok(verdict.unwrap_or_else(absent))
}

fn holds_for(compare: &Compare, version: &Version<'_>) -> bool {
    use CompareTarget::{Create, Lease, Mod, Value};
    let number = match (compare.target(), &compare.operand) {
        (CompareTarget::Version, Some(Operand::Version(number)))
        | (Create, Some(Operand::CreateRevision(number)))
        | (Mod, Some(Operand::ModRevision(number)))
        | (Lease, Some(Operand::Lease(number))) => *number,
        _ => 0,
    };
    let ordering = match (CompareTarget::try_from(compare.target), &compare.operand) {
        (Ok(CompareTarget::Version), _) => i128::from(version.version).cmp(&number.into()),
        (Ok(Create), _) => version.created.field().cmp(&number),
        (Ok(Mod), _) => version.modified.field().cmp(&number),
        (Ok(Lease), _) => version.lease.map_or(0, i64::from).cmp(&number),
        (Ok(Value), Some(Operand::Value(value))) => version.value.cmp(value),
        (Ok(Value), _) => version.value.cmp(&[]),
        (Err(_), _) => Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Err(_) => true,
    }
}

impl KvReader {
    /// Executes a transaction that has only ranges. May wait for the disk.
    #[doc(hidden)]
    pub fn read_only_txn(&self, txn: &TxnRequest) -> Result<TxnResponse, CallError> {
        let database = self.database();
        let (snapshot, state, _hold) = database.held_snapshot()?;
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let (mut budget, mut responses) = (Budget::new(&Rules::V3), Vec::new());
        let path = Path::of(&view, txn, &mut budget)?;
        path.check_revisions(&state)?;
        for step in &path.steps {
            if let Step::Op(Request::RequestRange(request)) = step {
                let response = range(&view, request, state.revision, &mut budget)?;
                responses.push(ResponseOp { response: Some(Response::ResponseRange(response)) });
            }
        }
        let header = ResponseHeader::at(state.revision);
        Ok(TxnResponse { header, succeeded: path.succeeded, responses })
    }

    /// The keys of a lease, ascending. May wait for the disk.
    #[doc(hidden)]
    pub fn attached_keys(&self, lease: i64) -> Result<Vec<Bytes>, ReadError> {
        self.database().attached_keys(lease, &[], usize::MAX, u64::MAX)
    }

    /// Checks that a client may write all keys of a lease. May wait for the disk.
    #[doc(hidden)]
    pub fn permit_lease(&self, lease: i64, grants: &Grants) -> Result<(), CallError> {
        self.database().permit_lease(lease, grants)
    }
}

impl Database {
    /// Reads one key for each interval of keys that the client may write.
    pub(super) fn permit_lease(&self, lease: i64, grants: &Grants) -> Result<(), CallError> {
        let mut rest = Some(Bytes::new());
        while let Some(from) = &rest
            && let Some(key) = self.attached_keys(lease, from, 1, 0)?.pop()
        {
            rest = grants.writable_from(&key).map_err(Error::from)?;
        }
        Ok(())
    }
}
