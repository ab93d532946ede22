//! What state machines have returned, and where two of them differ.

use bytes::Bytes;
use raft_core::LogIndex;
use raft_core::ports::QueryError;

use crate::difference::{Difference, excerpt};

/// A command or a query, and its result.
#[derive(Clone, Debug)]
pub(super) struct Call {
    /// The entry of a command; `None` for a query.
    pub(super) entry: Option<LogIndex>,
    pub(super) input: Bytes,
    pub(super) result: Result<Bytes, QueryError>,
}

/// Panics with `violation` and the first call whose results differ, if there is one.
#[track_caller]
pub(super) fn assert_same(one: &[Call], other: &[Call], violation: &str) {
    for (one, other) in one.iter().zip(other) {
        let Some(difference) = one.difference_from(other) else { continue };
        let input = excerpt(&one.input, 0);
        match one.entry {
            Some(index) => panic!("{violation}: command {input} at entry {index}: {difference}"),
            None => panic!("{violation}: query {input}: {difference}"),
        }
    }
    assert_eq!(one.len(), other.len(), "{violation}: the numbers of results differ");
}

impl Call {
    fn difference_from(&self, other: &Self) -> Option<String> {
        let text = |result: &Result<Bytes, QueryError>| match result {
            Ok(output) => excerpt(output, 0),
            Err(error) => format!("the error {error:?}"),
        };
        match (&self.result, &other.result) {
            (Ok(one), Ok(other)) => Some(Difference::between(one, other)?.to_string()),
            (one, other) => (one != other).then(|| format!("{} and {}", text(one), text(other))),
        }
    }
}
