//! What hosts tell each other about sleep. The format is in docs/internals/peer-protocol.md.

use raft_core::{GroupId, LogIndex, Node, NodeId, Term};
use serde::{Deserialize, Serialize};

/// The state in which all members of a group sleep.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct SleepPoint {
    /// The term of the leader.
    pub term: Term,
    /// The last entry, which is applied.
    pub last: LogIndex,
}

impl SleepPoint {
    pub(crate) fn of(core: &Node) -> Self {
        Self { term: core.term(), last: core.last_log().index }
    }
}

/// A note may be lost, and may overtake others. Variants keep their positions; new ones are appended.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum WatchNote {
    /// The sender runs.
    Beacon(Beacon),
    /// The sender leads this group, and has fallen asleep.
    Sleep(GroupId, SleepPoint),
    /// A member of this group does not sleep.
    Wake(GroupId),
    /// All groups of this bucket that the sender leads asleep with the receiver as a member, ascending.
    Sleepers(u8, Vec<(GroupId, SleepPoint)>),
}

/// What a host sends to each peer at every tick.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Beacon {
    /// Whether it hears the receiver, and its disk works.
    pub hears_you: bool,
    /// The hosts that it is connected to.
    pub connected: Vec<NodeId>,
    /// How many groups it leads.
    pub leading: u64,
    /// For each bucket, the digest of the groups that sleep there under the receiver. Empty if there is none.
    pub followed: Vec<u32>,
}
