//! Why reads wait.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::Serialize;

use super::words::{Nodes, Span};
use crate::types::{LogIndex, NodeId};

/// Why reads wait.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReadFinding {
    /// Reads wait until a quorum has confirmed the leadership.
    Unconfirmed {
        /// The number of reads, those of other nodes included.
        reads: usize,
        /// The voters without a response to the round that confirms them.
        pending: Vec<NodeId>,
    },
    /// Leased reads wait like the others: the leader has no lease at present.
    LeaseEnded {
        /// The time since its end; `None` if the leadership had none yet, or has given it up.
        ago: Option<Duration>,
    },
    /// Reads wait for the leader's read index.
    AtLeader {
        /// The number of reads.
        reads: usize,
    },
    /// Reads of the local state wait for the leader's read index, because that state may be too old.
    MayBeStale {
        /// The number of reads.
        reads: usize,
        /// How old the state may be; `None` if the node does not know.
        staleness: Option<Duration>,
    },
    /// Confirmed reads wait until the state machine has applied an entry.
    Unapplied {
        /// The number of reads.
        reads: usize,
        /// The first index that is waited for.
        read_index: LogIndex,
        /// The last entry that is applied.
        applied_index: LogIndex,
    },
}

impl fmt::Display for ReadFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unconfirmed { reads, pending } => write!(
                f,
                "{reads} wait until a quorum confirms the leadership; no response of {} yet",
                Nodes(pending)
            ),
            Self::LeaseEnded { ago } => {
                f.write_str("leased reads wait as well: ")?;
                match ago {
                    Some(ago) => write!(f, "the lease ended {} ago", Span(*ago)),
                    None => f.write_str("this leader has no lease"),
                }
            }
            Self::MayBeStale { reads, staleness } => {
                write!(f, "{reads} of the state of this node wait for the leader: ")?;
                match staleness {
                    Some(staleness) => write!(f, "it may be {} old", Span(*staleness)),
                    None => f.write_str("its age is not known"),
                }
            }
            Self::AtLeader { reads } => write!(f, "{reads} wait for the read index of the leader"),
            Self::Unapplied { reads, read_index, applied_index } => {
                write!(f, "{reads} wait until entry {read_index} is applied; {applied_index} is")
            }
        }
    }
}
