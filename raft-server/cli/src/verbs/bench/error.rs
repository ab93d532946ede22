//! Why a load is not begun, or not completed.

use raft_core::NodeId;
use raft_server_client::Error;
use raft_server_operations::process::exit::{Cause, Failure};
use raft_server_operations::terminal::printable::one_line;
use raft_server_program::verbs::VerbError;

use crate::output::size;

/// The failure of `bench`.
#[derive(Debug, thiserror::Error)]
pub(super) enum BenchError {
    #[error(transparent)]
    Verb(#[from] VerbError),
    #[error("no node responds: {}", one_line(.0))]
    NoResponse(String),
    #[error(
        "the cluster refuses the load: {}; `bench` reads and writes below --prefix", one_line(.0)
    )]
    Refused(Error),
    #[error("there are keys below {} already: run the command again", one_line(.0))]
    NotEmpty(String),
    #[error(
        "{clients} clients would evict the sessions of others, because limit_sessions is {limit}: \
         use --rate with at most {} --clients", limit / 2
    )]
    TooManyClients { clients: usize, limit: u64 },
    #[error(
        "the load needs about {}, more than half of the {} that node {node} has free above its \
         reserve: choose a smaller or shorter load, or free space", size(*bytes), size(*room_bytes)
    )]
    TooLittleSpace { node: NodeId, bytes: u64, room_bytes: u64 },
    #[error(
        "the load was stopped: node {node} has used half of the {} that it had free above its \
         reserve", size(*room_bytes)
    )]
    SpaceUsed { node: NodeId, room_bytes: u64 },
    #[error("interrupted by {0}")]
    Interrupted(&'static str),
    #[error("the keys of the load are not all deleted: {}; run `{command}`", one_line(source))]
    NotDeleted { command: String, source: Box<VerbError> },
}

impl From<Error> for BenchError {
    fn from(error: Error) -> Self {
        if matches!(error, Error::Invalid { .. }) {
            Self::Refused(error)
        } else {
            Self::Verb(error.into())
        }
    }
}

impl From<BenchError> for Failure {
    fn from(error: BenchError) -> Self {
        let (code, cause) = match error {
            BenchError::Verb(error) => return error.into(),
            BenchError::NoResponse(_) => (4, Cause::Connection),
            BenchError::Refused(_)
            | BenchError::NotEmpty(_)
            | BenchError::TooManyClients { .. }
            | BenchError::TooLittleSpace { .. }
            | BenchError::SpaceUsed { .. } => (4, Cause::Other),
            BenchError::Interrupted(_) => (130, Cause::Other),
            BenchError::NotDeleted { .. } => (1, Cause::Other),
        };
        Self::with_code(code, error, cause)
    }
}
