//! The state machine of a replicated inventory whose reservations expire, in two versions.

#![expect(missing_docs, reason = "the names of commands and fields say what they are")]

pub mod v1;
pub mod v2;
