//! What clients ask of a host of many groups.

use raft_core::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// A call about a whole host. Its reply is a JSON document.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HostCall {
    /// Requests the figures of the first groups in an order.
    Groups {
        /// The order.
        order: GroupOrder,
        /// The most groups.
        count_max: u32,
    },
    /// Moves all leaderships to other hosts.
    Drain {
        /// How long the reply waits for that.
        milliseconds: u64,
    },
    /// Ends a drain.
    Resume,
    /// Removes a host from all groups of the receiver.
    Decommission {
        /// The host that leaves.
        host: NodeId,
        /// A group that keeps at least so many voters gets no replacement.
        shrink_to: Option<u32>,
        /// The hosts that may get new members.
        replacements: Vec<NodeId>,
        /// The time limit.
        milliseconds: u64,
    },
    /// Asks whether the receiver may be stopped now. A host of release 0.1.3 closes the connection.
    MayStop,
}

/// Which groups come first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum GroupOrder {
    /// The groups with a problem, and then the groups with the most requests.
    Load,
    /// The largest groups.
    Size,
    /// The groups that lag most.
    Lag,
}

/// Makes all requests of a connection concern one group. It ends the client's hello, and the host repeats it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupSelection {
    mark: [u8; 4],
    group: GroupId,
}

impl GroupSelection {
    /// Selects this group.
    #[must_use]
    pub const fn of(group: GroupId) -> Self {
        Self { mark: *b"grp1", group }
    }

    /// `None` if these are other bytes after a hello.
    pub(super) fn group(self) -> Option<GroupId> {
        (self == Self::of(self.group)).then_some(self.group)
    }
}
