//! A leader whose log contradicts what is committed here.

use core::fmt;

use serde::Serialize;

use crate::types::{LogIndex, NodeId, Term};

/// The log of a leader contradicts entries that are committed at this node, which refuses them.
///
/// Only the loss of data leads to this: a majority without these entries has elected a leader, for example
/// because members with new disks voted under the incarnations of the old ones. The node serves no reads
/// until a leader agrees with it. Its data may be the only copy of acknowledged writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Contradiction {
    /// The leader.
    pub leader: NodeId,
    /// The term that it leads.
    pub term: Term,
    /// The last entry that is committed at this node.
    pub commit_index: LogIndex,
}

impl Contradiction {
    pub(crate) const fn new(leader: NodeId, term: Term, commit_index: LogIndex) -> Self {
        Self { leader, term, commit_index }
    }
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { leader, term, commit_index } = self;
        write!(
            f,
            "the log of node {leader}, which leads term {term}, contradicts entries up to {commit_index} \
             that are committed at this node: a majority has lost acknowledged writes. This node serves no \
             reads; keep its data, which may be the only copy"
        )
    }
}
