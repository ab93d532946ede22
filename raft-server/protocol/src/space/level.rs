//! The levels of free space, and what clients learn of them.

use raft_core::ReadableBytes;
use serde::{Deserialize, Serialize};

/// What a command does to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceUse {
    /// It may add data.
    Writes,
    /// It adds no data: it deletes, or only reads. A deletion takes some space at first, because the
    /// deleted versions stay readable until they are compacted.
    Deletes,
    /// It frees the space of superseded versions, or opens the session that this needs.
    Compacts,
}

/// How much space is left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[repr(u8)]
pub enum SpaceLevel {
    /// Less than a quarter of the reserve is free: only commands that add no data are accepted, and only
    /// as many as fit into a part of the reserve.
    Exhausted,
    /// Less than the reserve is free: only commands that add no data are accepted.
    Low,
    /// The reserve is free.
    Ample,
}

impl SpaceLevel {
    /// A word for logs, metrics and status pages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Exhausted => "exhausted",
            Self::Low => "low",
            Self::Ample => "ample",
        }
    }
}

/// The numbers of the last sample.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SpaceReport {
    /// Free bytes at the last sample that succeeded.
    pub free_bytes: u64,
    /// The configured reserve in bytes; zero if there is none.
    pub reserve_bytes: u64,
    /// The level of the last sample.
    pub level: SpaceLevel,
    /// Commands refused for lack of space since the start.
    pub refused: u64,
}

impl SpaceReport {
    /// A description of the shortage for an operator; `None` while the reserve is free.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let accepted = match self.level {
            SpaceLevel::Ample => return None,
            SpaceLevel::Low => "only commands that add no data are accepted",
            SpaceLevel::Exhausted => "only a few commands that add no data are accepted",
        };
        let (free, reserve) = (ReadableBytes(self.free_bytes), ReadableBytes(self.reserve_bytes));
        Some(format!("the disk has {free} free and storage_reserve_bytes is {reserve}: {accepted}"))
    }
}

/// The refusal of a command for lack of space. The command is not in the log.
///
/// What the message advises is accepted whenever a command that adds data is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error(
    "the node's disk has {} free, less than the {} that this command needs: delete keys, compact, \
     add space or, on a small volume, lower storage_reserve_bytes",
    ReadableBytes(*free_bytes), ReadableBytes(*needed_bytes)
)]
pub struct NoSpace {
    /// Free bytes at the last sample.
    pub free_bytes: u64,
    /// Bytes that must be free for commands of this kind.
    pub needed_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortage_is_described_with_units() {
        let (free_bytes, reserve_bytes) = (100 << 20, 1 << 30);
        let report = SpaceReport { free_bytes, reserve_bytes, level: SpaceLevel::Low, refused: 0 };
        let problem = report.problem().unwrap();
        assert!(
            problem.contains("100.0 MiB free and storage_reserve_bytes is 1.0 GiB"),
            "{problem}"
        );
        let refusal = NoSpace { free_bytes, needed_bytes: reserve_bytes }.to_string();
        assert!(refusal.contains("100.0 MiB free, less than the 1.0 GiB"), "{refusal}");
    }
}
