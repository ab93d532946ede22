//! The types of requests, and their way from and to bytes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding::{EncodingError, decode, encode};
use crate::panic_message::panic_message;

/// The requests that a state machine takes, and their results: what a [`TypedHandle`](super::TypedHandle)
/// needs to know. Every [`TypedMachine`](super::TypedMachine) has this trait.
pub trait RequestTypes {
    /// What changes the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command, also a negative one.
    type Output: Serialize + DeserializeOwned;
    /// What reads the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;
}

/// An output that cannot be encoded is empty: the command has taken effect, so that the node must continue.
pub(super) fn execute_encoded<C: DeserializeOwned, O: Serialize>(
    command: &[u8],
    execute: impl FnOnce(C) -> Result<O, ApplyError>,
) -> Result<Bytes, ApplyError> {
    let command =
        decode(command).map_err(|error| ApplyError::Unsupported { reason: error.to_string() })?;
    Ok(encode(&execute(command)?).unwrap_or_default())
}

pub(super) fn answer_encoded<Q: DeserializeOwned, A: Serialize>(
    query: &[u8],
    answer: impl FnOnce(Q) -> Result<A, QueryError>,
) -> Result<Bytes, QueryError> {
    let failed = |error: EncodingError| QueryError { reason: error.to_string() };
    // A query changes nothing, so the state is intact. A client that repeats it would stop node after node.
    catch_unwind(AssertUnwindSafe(|| {
        encode(&answer(decode(query).map_err(failed)?)?).map_err(failed)
    }))
    .unwrap_or_else(|panic| {
        Err(QueryError { reason: format!("it panicked: {}", panic_message(&*panic)) })
    })
}
