//! Why a recording cannot be replayed or continued.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::recording::ReadError;

/// Why a recording cannot be replayed or continued.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// A file cannot be read.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The files have nothing to replay.
    #[error("{name}: {source}")]
    Read {
        /// Their names.
        name: String,
        /// Why.
        source: ReadError,
    },
    /// They are of several clusters or groups.
    #[error("the recordings are of several clusters: replay those of one")]
    SeveralClusters,
    /// The election is not in the recording.
    #[error("the recording has no election of term {term}; {}", elections(.terms))]
    NoElection {
        /// Its term.
        term: u64,
        /// Those whose elections it has.
        terms: Vec<u64>,
    },
    /// The time is not in the recording.
    #[error("that time is not in the recording, which covers {covers}")]
    OutOfRange {
        /// Its start and end, as text.
        covers: String,
    },
    /// Work that a node had begun before its recording may be in progress.
    #[error(
        "the recording of node {node} has only just begun at that point: choose one from {earliest:.3?} on"
    )]
    TooEarly {
        /// The node.
        node: NodeId,
        /// The first point that is possible.
        earliest: Duration,
    },
    /// A cluster cannot continue the recording.
    #[error("a cluster cannot continue with node {node}: {reason}")]
    Unsuitable {
        /// The node.
        node: NodeId,
        /// Why.
        reason: String,
    },
}

fn elections(terms: &[u64]) -> String {
    match terms {
        [] => "it has none: collect it with `raft-server record save --term`".to_owned(),
        [only] => format!("it has that of term {only}"),
        [first, .., last] => format!("it has {} from term {first} to term {last}", terms.len()),
    }
}
