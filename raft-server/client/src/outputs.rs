//! Checks that a response is of the kind that its request requires.

use raft_server_protocol::commands::{Outcome, Output};
use raft_server_protocol::wire::ResponseBody;

use crate::error::Error;

/// The output of a command. A node that responds with anything else may have applied it.
pub(crate) fn output(response: ResponseBody) -> Result<Output, Error> {
    let ResponseBody::Output(output) = response else {
        return Err(Error::Unknown { reason: unexpected(&response).to_string() });
    };
    Ok(output)
}

/// The error for a response of the wrong kind.
pub(crate) fn unexpected(response: &ResponseBody) -> Error {
    Error::Protocol(format!("{response:?} is the response to another kind of request"))
}

/// The error for the outcome of a command that is not of the kind of its operation.
pub(crate) fn mismatch(outcome: Outcome) -> Error {
    match outcome {
        Outcome::OutputNotKept => Error::OutputNotKept,
        Outcome::Refused(refusal) => Error::Refused(refusal),
        Outcome::Put { .. }
        | Outcome::DeleteRange(_)
        | Outcome::Txn(_)
        | Outcome::Compact
        | Outcome::SessionLimits(_)
        | Outcome::SessionOpened { .. } => {
            let violation =
                Error::Protocol(format!("{outcome:?} is the outcome of another operation"));
            Error::Unknown { reason: violation.to_string() }
        }
    }
}
