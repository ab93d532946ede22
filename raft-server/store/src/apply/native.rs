//! The operations of the native protocol, in the terms of the [`Executor`].

use std::cmp::Ordering;

use raft_core::LogId;
use raft_server_protocol::commands::{
    Compare, DeleteRange, Deleted, Expected, KeyRange, KeyValue, Op, Outcome, Put, Relation,
    Revision, Txn, TxnOp, TxnOpResult, TxnResult,
};

use super::context::Context;
use super::executor::{Condition, Executor, Operand, Returns};
use super::store::Store;
use crate::error::{OperationError, ReadError};
use crate::etcd_types::Error;
use crate::read::view::key_value;

/// Only the source changes the keys and the history of a store that follows it.
pub(crate) fn admit(store: &Store, op: &Op) -> Result<(), Error> {
    let is_of_sessions = matches!(
        op,
        Op::OpenSession | Op::ChangeSessionLimits(_) | Op::Compact(Revision(u64::MAX))
    );
    if is_of_sessions || store.database.tables().following.is_none() {
        return Ok(());
    }
    Err(Error::following())
}

/// Applies an operation by the rules of its command, which is the entry `id`. On an error
/// nothing has changed.
pub(crate) fn apply(
    store: &mut Store,
    id: LogId,
    op: &Op,
    context: Context,
) -> Result<Outcome, ReadError> {
    let rules = context.rules;
    let applied = Executor::run(store, context.budget(), |executor| match op {
        Op::Put(request) => put(executor, request).map(|prev_kv| Outcome::Put { prev_kv }),
        Op::DeleteRange(request) => delete(executor, request).map(Outcome::DeleteRange),
        Op::Txn(request) => txn(executor, request).map(Outcome::Txn),
        Op::Compact(revision) => {
            Ok(executor.store.compact(*revision).map(|()| Outcome::Compact)?)
        }
        Op::OpenSession => {
            Ok(Outcome::SessionOpened { session: executor.store.open_session(id, context) })
        }
        Op::ChangeSessionLimits(changes) => {
            Ok(Outcome::SessionLimits(executor.store.change_session_limits(changes, rules)))
        }
    });
    match applied {
        Ok(outcome) => Ok(outcome),
        Err(OperationError::Refused(refusal)) => Ok(Outcome::Refused(refusal)),
        Err(OperationError::Failed(error)) => Err(error),
    }
}

fn put(executor: &mut Executor<'_>, put: &Put) -> Result<Option<KeyValue>, OperationError> {
    // By the rules of version 3 a put visits no key.
    executor.budget.charge_key()?;
    executor.put(&put.key, put.value.clone(), None, returns(put.prev_kv))
}

fn delete(executor: &mut Executor<'_>, delete: &DeleteRange) -> Result<Deleted, OperationError> {
    let (count, prev_kvs) = executor.delete(&delete.range, returns(delete.prev_kv))?;
    Ok(Deleted { count, prev_kvs })
}

fn txn(executor: &mut Executor<'_>, txn: &Txn) -> Result<TxnResult, OperationError> {
    let mut succeeded = true;
    for compare in &txn.compare {
        let (view, key) = (executor.store.view(), KeyRange::Key(compare.key.clone()));
        succeeded = succeeded && condition(compare).holds(&view, &key, &mut executor.budget)?;
    }
    executor.begin_txn();
    let ops = if succeeded { &txn.then } else { &txn.otherwise };
    let results = ops.iter().map(|op| match op {
        TxnOp::Put(request) => put(executor, request).map(|prev_kv| TxnOpResult::Put { prev_kv }),
        TxnOp::DeleteRange(request) => delete(executor, request).map(TxnOpResult::DeleteRange),
        TxnOp::Range(request) => {
            executor.counts.ranges += 1;
            let Executor { store, budget, .. } = executor;
            request.revision.map_or(Ok(()), |revision| store.state.check_revision(revision))?;
            store.view().range(request, Some(budget)).map(TxnOpResult::Range)
        }
    });
    Ok(TxnResult { succeeded, results: results.collect::<Result<_, _>>()? })
}

fn condition(compare: &Compare) -> Condition<'_> {
    let operand = match &compare.expected {
        Expected::Value(value) => Operand::Value(value),
        Expected::Version(version) => Operand::Version((*version).into()),
        Expected::CreateRevision(revision) => Operand::Created(revision.get().into()),
        Expected::ModRevision(revision) => Operand::Modified(revision.get().into()),
    };
    let relation = match compare.relation {
        Relation::Equal => Ordering::is_eq,
        Relation::NotEqual => Ordering::is_ne,
        Relation::Less => Ordering::is_lt,
        Relation::Greater => Ordering::is_gt,
    };
    Condition { operand, relation }
}

fn returns(is_requested: bool) -> Returns<KeyValue> {
    is_requested.then_some(key_value)
}
