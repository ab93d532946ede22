//! How fit a node is to lead.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

/// How fit a node is to lead ([`NodeHandle::health`](crate::NodeHandle::health)). The order is from the best to the worst:
/// `Healthy`, `Impaired`, `LowOnSpace`, `Stalled`, `Leaving`.
///
/// While a healthier voter keeps up with the log, a leader transfers its leadership to that voter, and no transfer
/// chooses this node. The node still votes, and campaigns if there is no leader.
// Members send this to each other, so variants keep their positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Health {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// Its disk has less free space than [the reserve](crate::SnapshotOptions::disk). That ends when the free space
    /// exceeds the reserve by an eighth.
    LowOnSpace,
    /// Its state machine has work, and has finished no command or query for
    /// [`storage_stall_timeout`](raft_core::Settings::storage_stall_timeout). A leader waits for
    /// [`response_time_max`](crate::NodeBuilder::response_time_max), and at least twice as long.
    Stalled,
    /// It is about to stop: [`hand_over`](crate::NodeHandle::hand_over) was called, or its host of many groups is draining.
    /// It accepts no transfer.
    Leaving,
    /// A part of its program [does not work](crate::NodeHandle::set_impaired).
    Impaired,
}

impl Health {
    const fn rank(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Impaired => 1,
            Self::LowOnSpace => 2,
            Self::Stalled => 3,
            Self::Leaving => 4,
        }
    }
}

impl Ord for Health {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Health {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "it is healthy",
            Self::Impaired => "a part of its program does not work",
            Self::LowOnSpace => "its disk has less free space than the reserve",
            Self::Stalled => "its state machine makes no progress",
            Self::Leaving => "it is about to stop",
        })
    }
}
