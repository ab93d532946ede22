//! Checks a command and passes it to its operation.

use raft_core::LogId;
use raft_server_protocol::commands::{Revision, Rules};
use raft_server_protocol::space::SpaceUse;

use super::{keys, leases};
use crate::access::{Grants, Right, log_change};
use crate::apply::context::Context;
use crate::apply::executor::Executor;
use crate::apply::store::Store;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::AlarmType;
use crate::etcd_types::store::auth_change::Change;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::store::output::Outcome;
use crate::etcd_types::store::{Account, Command};
use crate::etcd_types::{Code, Error};

/// Applies a command to an upgraded store. If it is refused, no key and no table has changed.
pub(crate) fn apply(
    store: &mut Store,
    id: LogId,
    Command { account, op }: Command,
    context: Context,
) -> Result<Option<Outcome>, ReadError> {
    let malformed = || Error::new(Code::InvalidArgument, "the command does not decode").into();
    let applied: Result<_, CallError> = op.ok_or_else(malformed).and_then(|op| {
        let grants = admit(store, account.as_ref(), &op, context.rules)?;
        let change = if let Op::Auth(auth) = &op { auth.change.as_ref() } else { None };
        let change = change.map(Change::describe);
        let outcome = apply_op(store, id, op, &grants, context)?;
        if let Some(change) = change {
            log_change(&change, id.index, account.as_ref());
        }
        Ok(outcome)
    });
    match applied {
        Ok(outcome) => Ok(outcome),
        Err(CallError::Refused(error)) => Ok(Some(Outcome::Failure(error.into()))),
        Err(CallError::Failed(error)) => Err(error),
    }
}

/// Checks rights and alarms. Both may have changed since the command was proposed.
fn admit(
    store: &Store,
    account: Option<&Account>,
    op: &Op,
    rules: &Rules,
) -> Result<Grants, CallError> {
    let tables = store.database.tables();
    if matches!(op, Op::Begin(_) | Op::Publish(_) | Op::Login(_) | Op::Check(_) | Op::Differs(_)) {
        return Ok(Grants::of_user(None));
    }
    if tables.following.is_some() && !matches!(op, Op::Alarm(_)) {
        return Err(Error::following().into());
    }
    if matches!(op, Op::Expire(_)) {
        return Ok(Grants::of_user(None));
    }
    let grants = Grants::of_user(tables.users.rights(account)?);
    grants.permit_command(op).map_err(Error::from)?;
    if matches!(op, Op::Grant(_)) && rules.version < Rules::V5.version {
        grants.require(Right::WriteSome).map_err(Error::from)?;
    }
    if tables.has_alarm(AlarmType::Corrupt) && !matches!(op, Op::Alarm(_) | Op::Auth(_)) {
        return Err(Error::CORRUPT.into());
    }
    if tables.has_alarm(AlarmType::Nospace) && op.space_use() == SpaceUse::Writes {
        return Err(Error::NO_SPACE.into());
    }
    Ok(grants)
}

pub(super) fn apply_op(
    store: &mut Store,
    id: LogId,
    op: Op,
    grants: &Grants,
    context: Context,
) -> Result<Option<Outcome>, CallError> {
    // Clients of etcd take revision 0 for none. A member that only announces itself changes no revision.
    if !matches!(op, Op::Publish(_) | Op::Check(_) | Op::Differs(_)) {
        store.state.revision = store.state.revision.max(Revision(1));
    }
    leases::permit_keys(store, &op, grants)?;
    match op {
        Op::Begin(_) | Op::Checked(_) => {}
        Op::Put(put) => {
            let response = Executor::run(store, context.budget(), |it| keys::put(it, &put))?;
            return Ok(Some(Outcome::Put(response)));
        }
        Op::DeleteRange(delete) => {
            return run(store, context, |it| keys::delete(it, &delete).map(Outcome::DeleteRange));
        }
        Op::Txn(txn) => return run(store, context, |it| keys::txn(it, &txn).map(Outcome::Txn)),
        Op::Compact(compact) => {
            let revision = u64::try_from(compact.revision).map_err(|_| Error::COMPACTED)?;
            if revision > 0 && Revision(revision) == store.state.compact_revision {
                return Err(Error::COMPACTED.into());
            }
            store.compact(Revision(revision))?;
        }
        Op::Grant(lease) => leases::grant(store, lease, id.index)?,
        Op::Revoke(revoke) => {
            return Ok(leases::revoke(store, revoke.id, context.bounds)?.map(Outcome::Ending));
        }
        Op::Expire(expire) if expire.term == id.term.get() => {
            leases::expire(store, &expire, context.bounds)?;
        }
        Op::Expire(_) => return Err(Error::NOT_LEADER.into()),
        Op::Publish(member) => store.publish(member),
        Op::Check(_) => {
            // The digest is read from the database.
            store.state.applied = id;
            store.write_for_reads()?;
        }
        Op::Differs(member) => store.name_as_differing(member, id)?,
        Op::Alarm(request) => return Ok(Some(Outcome::Alarm(store.change_alarm(&request)))),
        Op::Login(login) => store.log_in(&login)?,
        Op::Auth(auth) => {
            store.change_users(
                auth.change.ok_or(Error::INVALID_AUTH_MANAGEMENT)?,
                id,
                context.rules,
            )?;
        }
    }
    Ok(None)
}

/// Runs an operation whose output may be too large for this node. Since version 6 it never is for the node that has proposed it.
fn run(
    store: &mut Store,
    context: Context,
    operation: impl FnOnce(&mut Executor<'_>) -> Result<Outcome, CallError>,
) -> Result<Option<Outcome>, CallError> {
    const NOT_KEPT: &str = "the request was applied, but its response is too large for the memory_bytes of this member: do \
                            not repeat it, and read the keys with a range";
    Executor::run(store, context.budget().keeping(context.kept_bytes_max), |executor| {
        let outcome = operation(executor)?;
        if executor.budget.keeps_output() {
            return Ok(Some(outcome));
        }
        Ok(Some(Outcome::Failure(Error::new(Code::Unknown, NOT_KEPT).into())))
    })
}
