//! What a host knows of the leader of a node that has slept.

use crate::recorded::recorded;

/// Whether the host of a follower that [wakes](crate::Node::wake) still hears the host of its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderContact {
    /// It does: the follower refuses to vote, as after a heartbeat.
    Kept,
    /// It does not: the follower grants votes.
    Lost,
}

recorded!(
    enum LeaderContact {
        Kept,
        Lost,
    }
);
