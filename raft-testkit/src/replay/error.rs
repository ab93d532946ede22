//! Why a recording cannot be replayed or continued.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::recording::ReadError;
use raft_core::{ClusterId, NodeId};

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
    #[error("the recordings are of several clusters, {}: replay those of one", clusters(.0))]
    SeveralClusters(Vec<ClusterId>),
    /// The election is not in the recording.
    #[error("the recording has no election of term {term}; {}", elections(*.term, .terms))]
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

fn clusters(ids: &[ClusterId]) -> String {
    ids.iter().take(4).map(ClusterId::to_string).collect::<Vec<_>>().join(" and ")
}

fn elections(term: u64, terms: &[u64]) -> String {
    let later = terms.iter().filter(|&&it| it > term).min();
    if let Some(next) = later.filter(|_| terms.iter().any(|&it| it < term)) {
        return format!("perhaps nobody won it, and the next one is that of term {next}");
    }
    match terms {
        [] => "it has none: collect it with `raft-server record save --term`".to_owned(),
        [only] => format!("it has that of term {only}"),
        [first, .., last] => {
            format!("it has {} elections, from term {first} to term {last}", terms.len())
        }
    }
}
