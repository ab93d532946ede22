//! What the checks need to know of a state machine.

use std::path::Path;

use bytes::Bytes;
use raft_core::ports::{StateMachine, StorageFailure};

/// A state machine under test, and requests for it.
pub trait Subject {
    /// Opens the state machine on a directory, which exists. All its files must be in that directory.
    ///
    /// # Errors
    /// The check fails.
    fn open(&self, directory: &Path) -> Result<Box<dyn StateMachine>, StorageFailure>;

    /// Some dozens of commands, the same in each process.
    fn commands(&self) -> Vec<Bytes>;

    /// A few queries. Their answers and the digest stand for the state.
    fn queries(&self) -> Vec<Bytes>;

    /// Whether two outputs or answers are the same value. The default compares the bytes.
    fn are_equal(&self, _part: Part, one: &[u8], other: &[u8]) -> bool {
        one == other
    }

    /// The text of a value in a report. The default escapes the bytes.
    fn show(&self, _part: Part, bytes: &[u8]) -> String {
        format!("\"{}\"", bytes.escape_ascii())
    }
}

/// What some bytes encode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    /// A command.
    Command,
    /// The output of a command.
    Output,
    /// A query.
    Query,
    /// The answer to a query.
    Answer,
}
