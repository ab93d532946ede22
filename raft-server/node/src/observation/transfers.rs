//! How far the transfers of snapshots are.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{LogIndex, NodeId};

/// The direction of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferDirection {
    /// This node sends the snapshot.
    Sending,
    /// This node receives it.
    Receiving,
}

/// A transfer of a snapshot that is in progress. Displayed in percent and bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct TransferProgress {
    /// The other node.
    pub peer: NodeId,
    /// The direction.
    pub direction: TransferDirection,
    /// The last entry that the snapshot covers.
    pub last_index: LogIndex,
    /// The bytes that were transferred, those before an interruption included.
    pub bytes: u64,
    /// The size of the snapshot.
    pub size_bytes: u64,
}

impl TransferProgress {
    /// A transfer at its beginning.
    #[must_use]
    pub const fn new(
        peer: NodeId,
        direction: TransferDirection,
        last_index: LogIndex,
        size_bytes: u64,
    ) -> Self {
        Self { peer, direction, last_index, bytes: 0, size_bytes }
    }

    const fn key(&self) -> (NodeId, TransferDirection) {
        (self.peer, self.direction)
    }

    /// The part that was transferred, in percent, rounded down.
    #[must_use]
    pub fn percent(&self) -> u64 {
        let parts = u128::from(self.bytes) * 100;
        parts
            .checked_div(u128::from(self.size_bytes))
            .map_or(100, |percent| u64::try_from(percent).unwrap_or(u64::MAX).min(100))
    }
}

impl fmt::Display for TransferProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, unit_bytes) = match self.size_bytes {
            0..0x10_0000 => ("KiB", 1 << 10),
            0x10_0000.. => ("MiB", 1 << 20),
        };
        let tenths = |bytes: u64| (bytes / unit_bytes, bytes % unit_bytes * 10 / unit_bytes);
        let ((whole, tenth), (of, tenth_of)) = (tenths(self.bytes), tenths(self.size_bytes));
        let percent = self.percent();
        write!(f, "{percent} %, {whole}.{tenth} of {of}.{tenth_of} {unit}")
    }
}

/// The transfers of a node.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    in_progress: Mutex<BTreeMap<(NodeId, TransferDirection), TransferProgress>>,
}

/// A transfer, until it is dropped.
#[derive(Debug)]
pub(crate) struct TransferGuard {
    transfers: Arc<Transfers>,
    progress: TransferProgress,
}

impl Transfers {
    /// Begins to watch a transfer.
    pub(crate) fn begin(self: &Arc<Self>, progress: TransferProgress) -> TransferGuard {
        let mut guard = TransferGuard { transfers: Arc::clone(self), progress };
        guard.reached(0);
        guard
    }

    pub(crate) fn list(&self) -> Vec<TransferProgress> {
        self.in_progress().values().copied().collect()
    }

    /// The map changes as a whole, so it is consistent after a panic under the lock.
    fn in_progress(
        &self,
    ) -> MutexGuard<'_, BTreeMap<(NodeId, TransferDirection), TransferProgress>> {
        self.in_progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TransferGuard {
    /// Everything before this offset was transferred.
    pub(crate) fn reached(&mut self, offset: u64) {
        self.progress.bytes = offset;
        // An earlier transfer of the same peer may have ended after this one began.
        self.transfers.in_progress().insert(self.progress.key(), self.progress);
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        self.transfers.in_progress().remove(&self.progress.key());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_are_shown_in_percent_and_bytes_until_they_end() {
        let transfers = Arc::new(Transfers::default());
        let new =
            |size| TransferProgress::new(NodeId(3), TransferDirection::Sending, LogIndex(9), size);
        let mut guard = transfers.begin(new(10 << 20));
        guard.reached((4 << 20) + (600 << 10));
        let shown: Vec<_> = transfers.list().iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["45 %, 4.5 of 10.0 MiB"]);
        drop(guard);
        assert_eq!(transfers.list(), []);
        assert_eq!(new(0).to_string(), "100 %, 0.0 of 0.0 KiB");
    }
}
