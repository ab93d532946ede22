//! Checks that a response is of the kind that its request requires.

use std::fmt::Debug;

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
    Error::Protocol(format!("`{}` is the response to another kind of request", name_of(response)))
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
            let violation = Error::Protocol(format!(
                "`{}` is the outcome of another operation",
                name_of(&outcome)
            ));
            Error::Unknown { reason: violation.to_string() }
        }
    }
}

/// The name of a message in the protocol. Its fields may hold keys and values, which do not belong in an error.
pub(crate) fn name_of(message: &impl Debug) -> String {
    format!("{message:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}
