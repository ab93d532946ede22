//! The errors of the JSON port.

use hyper::StatusCode;
use raft_server_node::typed::RequestTypes;
use raft_server_node::{CommandError, ProposeError, ReadError};
use raft_server_protocol::wire::{Refusal, ResponseBody};
use serde::Serialize;

use crate::typed::client::{Client, Failure};

/// A message may quote a request, which is not charged as a response.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// The body of a response without a result.
#[derive(Debug, Serialize)]
pub(super) struct Problem {
    #[serde(skip)]
    pub(super) status: StatusCode,
    /// For programs.
    error: &'static str,
    message: String,
    effect: Effect,
}

/// What has become of the command.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Effect {
    /// This request had none.
    None,
    Unknown,
    Executed,
}

impl Problem {
    /// A request that had no effect.
    pub(super) fn refusal(status: StatusCode, error: &'static str, message: impl ToString) -> Self {
        let message = message.to_string().chars().take(MESSAGE_CHARS_MAX).collect();
        Self { status, error, message, effect: Effect::None }
    }

    pub(super) fn invalid(message: impl ToString) -> Self {
        Self::refusal(StatusCode::BAD_REQUEST, "invalid", message)
    }

    /// A result has no form in JSON.
    pub(super) fn unwritable(reason: &Refusal, is_of_command: bool) -> Self {
        let message = format!("the result cannot be written as JSON: {reason}");
        let effect = if is_of_command { Effect::Executed } else { Effect::None };
        Self { effect, ..Self::refusal(StatusCode::INTERNAL_SERVER_ERROR, "failed", message) }
    }

    pub(super) fn of<M: RequestTypes>(failure: Failure, client: &Client<'_, M>) -> Self {
        let with = |effect, problem| Self { effect, ..problem };
        match failure {
            Failure::Denied(reason) => Self::refusal(StatusCode::FORBIDDEN, "denied", reason),
            Failure::TooLarge(refusal)
            | Failure::Command(CommandError::Node(ProposeError::Refused(
                refusal @ raft_core::Refusal::TooLarge { .. },
            ))) => Self::refusal(StatusCode::PAYLOAD_TOO_LARGE, "too_large", refusal),
            Failure::Read(error @ ReadError::OtherHistory) => {
                Self::refusal(StatusCode::CONFLICT, "other_history", error)
            }
            Failure::Command(error @ CommandError::IdReused) => {
                Self::refusal(StatusCode::CONFLICT, "id_reused", error)
            }
            Failure::Command(error @ CommandError::NotManaged) => Self::unavailable(error),
            Failure::Command(error @ CommandError::SessionEnded) => {
                let message = format!(
                    "{error}. This attempt had no effect, but an earlier one with this serial may have: open another session"
                );
                with(Effect::Unknown, Self::refusal(StatusCode::GONE, "session_ended", message))
            }
            Failure::Command(error @ CommandError::OutputNotKept) => {
                with(Effect::Executed, Self::refusal(StatusCode::GONE, "output_lost", error))
            }
            Failure::OutputUnsent => with(
                Effect::Executed,
                Self::unavailable("the output has no room now: with a session, repeat the command"),
            ),
            other @ (Failure::Refused(_) | Failure::Read(_) | Failure::Command(_)) => {
                Self::of_response(other.into_response(&client.port.admin))
            }
        }
    }

    fn of_response(response: ResponseBody) -> Self {
        if let ResponseBody::Refused(Refusal::Invalid { reason }) = response {
            Self::invalid(reason)
        } else if let ResponseBody::Refused(refusal) = response {
            Self::unavailable(refusal)
        } else {
            let message =
                "the outcome is unknown: repeat a command only with the same session and serial";
            Self { effect: Effect::Unknown, ..Self::unavailable(message) }
        }
    }

    pub(super) fn unavailable(message: impl ToString) -> Self {
        Self::refusal(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }
}
