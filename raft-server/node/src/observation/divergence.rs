//! Members whose states differ.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::ports::StateDigest;
use raft_core::{LogId, LogIndex, NodeId};

/// The latest digests that a node knows. A leader has those of all members, so it can tell which one differs from the
/// majority.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct StateDigests {
    /// For each entry, the digests after it: of this node, and of its leader or its followers. Those of peers are
    /// dropped when the leader or the members change, and then exchanged again.
    pub by_index: BTreeMap<LogIndex, BTreeMap<NodeId, StateDigest>>,
    /// The last entry after which the state machine has begun a
    /// [deferred digest](raft_core::ports::StateMachine::defer_digests); zero if there is none.
    pub requested: LogIndex,
    /// Whether that digest has not ended yet.
    pub is_computing: bool,
}

/// The state of a peer differs from that of this node. Digests do not tell which one is right: a node that differs
/// from all others is the one to replace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct Divergence {
    /// The peer.
    pub peer: NodeId,
    /// The first entry after which the states are known to differ. At index 1 they differ before any command.
    pub index: LogIndex,
    /// The last entry before it after which they were equal, if that is known. The cause is between the two.
    pub equal_at: Option<LogIndex>,
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peer, index, equal_at } = self;
        if *index == LogId::FIRST_STATE.index {
            return write!(
                f,
                "this node and node {peer} began with different states, and the log does not carry those: start \
                 all members with an empty state, or the founders with the same state in `NewCluster::from_state` or \
                 `bootstrap_from`"
            );
        }
        write!(f, "the states of this node and of node {peer} differ after entry {index}")?;
        if let Some(equal_at) = equal_at {
            write!(f, ", and were equal after entry {equal_at}")?;
        }
        f.write_str(": the state machine is not deterministic, or a state is damaged")?;
        f.write_str(if equal_at.is_none() { ", or they began with different states" } else { "" })
    }
}
