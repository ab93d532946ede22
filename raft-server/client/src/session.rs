//! Writes that are applied once, however often they are sent.
//!
//! A session has one write in flight at a time. The client keeps as many sessions as it ever had
//! concurrent writes and assigns one to each write. A write whose session was evicted while it was idle
//! becomes a new command of a new session; [`Caller`] makes the attempts of each command.

use std::sync::PoisonError;
use std::time::Duration;

use futures_util::FutureExt;
use raft_server_protocol::commands::{
    Command, Op, Outcome, Output, Put, SessionSerial, StoreRefusal,
};
use raft_server_protocol::wire::{Call, LeaseId, Reply, RequestBody};
use tokio::time::Instant;

use crate::call::{Caller, IdleSession};
use crate::error::Error;
use crate::exchange::{InSession, other_reply};
use crate::nodes::Target;
use crate::outputs::{mismatch, output};
use crate::progress::{Attempts, RetrySafety};

/// For so long a cluster without calls in sessions is not asked again. Such a call would leave a node that only
/// pauses, and no other one could repeat it.
const WITHOUT_SESSION_TIME: Duration = Duration::from_secs(10);

/// What a session applies.
#[derive(Clone)]
pub(crate) enum Write {
    Op(Op),
    PutWithLease(Put, LeaseId),
}

/// Applies a write once.
pub(crate) async fn command(caller: &Caller, write: Write) -> Result<Output, Error> {
    let write = &write;
    let attempt = |session, deadline| async move {
        let (output, attempts) = match write.clone() {
            Write::Op(op) => {
                let body = RequestBody::Command(Command { session: Some(session), op });
                let (response, attempts) =
                    caller.call_leader(body, RetrySafety::Deduplicated, deadline).await?;
                (output(response)?, attempts)
            }
            Write::PutWithLease(put, lease) => {
                Box::pin(put_with_lease(caller, session, (put, lease), deadline)).await?
            }
        };
        if let Outcome::Refused(refusal) = output.outcome
            && refusal.ends_session()
        {
            return Ok((Err(refusal), attempts));
        }
        Ok((Ok(output), attempts))
    };
    in_session(caller, attempt).await
}

/// Sends a command with the next serial of some session.
pub(crate) async fn in_session<T, F: Future<Output = AttemptResult<T>>>(
    caller: &Caller,
    send: impl Fn(SessionSerial, Instant) -> F,
) -> Result<T, Error> {
    let deadline = caller.deadline();
    let attempt = |IdleSession { id, last_serial }| {
        let serial = last_serial + 1;
        send(SessionSerial { session: id, serial }, deadline)
            .map(move |result| (result, IdleSession { id, last_serial: serial }))
    };
    let taken = caller.take_session();
    let was_idle = taken.is_some();
    let session = match taken {
        Some(session) => session,
        None => Box::pin(open(caller, deadline)).await?,
    };
    let (result, session) = attempt(session).await;
    match result {
        // The session was evicted while it was idle, and no other attempt can have been applied:
        // a new session is safe.
        Ok((Err(_), Attempts::Single)) if was_idle => {
            let session = Box::pin(open(caller, deadline)).await?;
            let (result, session) = attempt(session).await;
            conclude(caller, result, session)
        }
        result => conclude(caller, result, session),
    }
}

/// An output, or the refusal that ends the session.
type AttemptResult<T> = Result<(Result<T, StoreRefusal>, Attempts), Error>;

/// While a member runs release 0.1.1, the put is sent once, outside of the session.
async fn put_with_lease(
    caller: &Caller,
    session: SessionSerial,
    (put, lease): (Put, LeaseId),
    deadline: Instant,
) -> Result<(Output, Attempts), Error> {
    let lacked_at = || caller.lacked_sessions_at.lock().unwrap_or_else(PoisonError::into_inner);
    if lacked_at().is_none_or(|at| at.elapsed() >= WITHOUT_SESSION_TIME) {
        let call = InSession(Call::PutInSession(put.clone(), lease, session));
        match caller.call(Target::Leader, call, RetrySafety::Deduplicated, deadline).await? {
            (Some(Reply::Output(output)), attempts) => return Ok((output, attempts)),
            (Some(reply), _) => return Err(other_reply(&reply)),
            (None, _) => *lacked_at() = Some(Instant::now()),
        }
    }
    let called = caller.call(Target::Leader, Call::Put(put, lease), RetrySafety::Unsafe, deadline);
    let ((reply, ..), attempts) = called.await?;
    let Reply::Written { revision, prev_kv } = reply else { return Err(other_reply(&reply)) };
    Ok((Output { revision, outcome: Outcome::Put { prev_kv } }, attempts))
}

fn conclude<T>(
    caller: &Caller,
    result: AttemptResult<T>,
    session: IdleSession,
) -> Result<T, Error> {
    let (output, attempts) = match result {
        // No attempt can have an effect, so the session can carry the next write.
        Err(
            error @ (Error::Unavailable { .. }
            | Error::Busy { .. }
            | Error::Invalid { .. }
            | Error::NoSuchLease(_)
            | Error::NoSpace(_)),
        ) => {
            caller.return_session(session);
            return Err(error);
        }
        result => result?,
    };
    let output = output.map_err(|refusal| match attempts {
        Attempts::Single => Error::Refused(refusal),
        Attempts::Repeated => Error::Unknown { reason: refusal.to_string() },
    })?;
    caller.return_session(session);
    Ok(output)
}

/// Opens a session. The caller's write is sent only after that has succeeded.
async fn open(caller: &Caller, deadline: Instant) -> Result<IdleSession, Error> {
    let body = RequestBody::Command(Command::without_session(Op::OpenSession));
    let opened = caller
        .call_leader(body, RetrySafety::Idempotent, deadline)
        .await
        .and_then(|(response, _)| output(response))
        .and_then(|output| {
            let Outcome::SessionOpened { session } = output.outcome else {
                return Err(mismatch(output.outcome));
            };
            Ok(IdleSession { id: session, last_serial: 0 })
        });
    opened.map_err(|error| match error {
        // The outcome of the opening may be unknown; the write was not applied.
        Error::Unknown { .. } | Error::Failed { .. } | Error::OutputNotKept => {
            Error::Unavailable { reason: format!("no session could be opened: {error}") }
        }
        Error::Config(_)
        | Error::Tls(_)
        | Error::Unavailable { .. }
        | Error::Busy { .. }
        | Error::Invalid { .. }
        | Error::NoSpace(_)
        | Error::Refused(_)
        | Error::NotTransferred { .. }
        | Error::Lagging { .. }
        | Error::MembershipNotChanged { .. }
        | Error::NoSuchLease(_)
        | Error::Lost(_)
        | Error::Protocol(_) => error,
    })
}
