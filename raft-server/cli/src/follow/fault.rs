//! Why a part of the work has failed, and whether it is repeated.

use std::fmt::Display;
use std::time::Duration;

use raft_server_etcd_client::Error as CallError;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::note;
use raft_server_store::etcd_types::{Code, Error};
use tokio::time::sleep;

/// How often a command that ends by itself tries its work, and the pause in between.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) message: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The same call may succeed on another connection.
    Connection,
    /// Nothing has arrived for a long time.
    Silent,
    /// No member has served the call for some time.
    Unreachable,
    /// A side has changed during the work, which may begin again.
    Raced,
    /// The history begins at this revision; 0 if that is not known.
    Compacted(i64),
    /// A response is longer than this client takes, or than the member sends.
    TooLong,
    /// The keys or events of the two sides differ.
    Differs,
    Refused(Error),
    /// The operator has to act.
    Lasting,
}

impl Fault {
    pub(super) fn new(kind: Kind, message: impl Display) -> Self {
        Self { kind, message: message.to_string() }
    }

    /// A failed call at the member that `origin` names.
    pub(super) fn of_call(origin: &str, error: CallError) -> Self {
        let (kind, text) = match error {
            CallError::Status(code, text) => {
                return Self::of_status(origin, Error::new(code, text));
            }
            CallError::Silent => (Kind::Silent, " does not respond".to_owned()),
            CallError::TooLong(bytes) => {
                (Kind::TooLong, format!(" sends a response of {bytes} bytes"))
            }
            CallError::NotGrpc(status) => {
                (Kind::Connection, format!(" serves no gRPC: it responds with {status}"))
            }
            CallError::Broken(_) | _ => {
                (Kind::Connection, format!(": {}", Failure::with_sources(Exit::Failure, &error)))
            }
        };
        Self::new(kind, format!("{origin}{text}"))
    }

    /// The error with which a server has ended a call.
    pub(super) fn of_status(origin: &str, error: Error) -> Self {
        let (message, text) = (format!("{origin}: {error}"), error.text());
        let is_of_token =
            ["invalid auth token", "user name is empty", "revision of auth store is old"]
                .iter()
                .any(|cause| text.contains(cause));
        let may_pass = [
            Code::Unavailable,
            Code::DeadlineExceeded,
            Code::Cancelled,
            Code::ResourceExhausted,
            Code::Internal,
            Code::Unknown,
        ];
        // gRPC in Go has these words for a response above 2 GiB, and for one above 4 GiB.
        let is_too_long = ["trying to send message larger", "grpc: message too large"]
            .iter()
            .any(|cause| text.contains(cause));
        let kind = if error == Error::COMPACTED {
            Kind::Compacted(0)
        } else if is_too_long && error.code() == Code::ResourceExhausted {
            Kind::TooLong
        } else if error.code() == Code::Aborted
            || [Error::USER_NOT_FOUND, Error::ROLE_NOT_FOUND].contains(&error)
        {
            Kind::Raced
        } else if is_of_token
            || text.contains("not supported for learner")
            || may_pass.contains(&error.code()) && !text.starts_with("auth: ")
        {
            Kind::Connection
        } else {
            Kind::Refused(error)
        };
        Self { kind, message }
    }

    pub(super) fn is(&self, error: &Error) -> bool {
        matches!(&self.kind, Kind::Refused(refused) if refused == error)
    }

    pub(super) fn is_unimplemented(&self) -> bool {
        matches!(&self.kind, Kind::Refused(refused) if refused.code() == Code::Unimplemented)
    }

    /// Whether the work may succeed if it begins again at once.
    pub(super) const fn may_pass(&self) -> bool {
        matches!(self.kind, Kind::Connection | Kind::Silent | Kind::Raced | Kind::Compacted(_))
    }
}

/// Repeats work a few times while its faults may pass.
pub(super) async fn again<T>(mut work: impl AsyncFnMut() -> Result<T, Fault>) -> Result<T, Fault> {
    for _ in 1..ATTEMPTS {
        match work().await {
            Err(fault) if fault.may_pass() => {
                note(format_args!("{fault}; trying again"));
                sleep(PAUSE).await;
            }
            ended => return ended,
        }
    }
    work().await
}

/// The same for work that others wait for. It is not repeated after a stall, which may take as long again.
pub(super) async fn again_unless_silent<T>(
    mut work: impl AsyncFnMut() -> Result<T, Fault>,
) -> Result<T, Fault> {
    again(async || match work().await {
        Err(fault) if fault.kind == Kind::Silent => Err(Fault::new(Kind::Lasting, fault)),
        ended => ended,
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Behind a fence, each attempt is time in which the source takes no writes.
    #[tokio::test(start_paused = true)]
    async fn work_that_others_wait_for_is_repeated_after_a_race_but_not_after_a_stall() {
        for (kind, expected) in [(Kind::Raced, ATTEMPTS), (Kind::Silent, 1)] {
            let mut attempts = 0;
            let work = async || {
                attempts += 1;
                Err::<(), _>(Fault::new(kind.clone(), "failed"))
            };
            assert_eq!(again_unless_silent(work).await.unwrap_err().message, "failed");
            assert_eq!(attempts, expected);
        }
    }
}
