//! The calls that a node makes of its ports.

use serde::{Deserialize, Serialize};

/// A kind of call of the log store, the state machine or the snapshot store. A test of whole nodes fails
/// the next one, or counts them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PortCall {
    /// [`LogStore::recover`](raft_core::ports::LogStore::recover).
    Recover,
    /// [`LogStore::persist`](raft_core::ports::LogStore::persist).
    Persist,
    /// [`LogStore::compact`](raft_core::ports::LogStore::compact).
    Compact,
    /// [`LogReader::read`](raft_core::ports::LogReader::read).
    Fetch,
    /// [`StateMachine::apply`](raft_core::ports::StateMachine::apply). It fails as its storage does.
    Apply,
    /// [`StateMachine::flush`](raft_core::ports::StateMachine::flush).
    Flush,
    /// [`StateMachine::query`](raft_core::ports::StateMachine::query).
    Query,
    /// [`StateMachine::capture`](raft_core::ports::StateMachine::capture), and `capture_files`.
    Capture,
    /// [`StateMachine::restore`](raft_core::ports::StateMachine::restore).
    Restore,
    /// [`SnapshotStore::create`](raft_core::ports::SnapshotStore::create).
    CreateSnapshot,
    /// [`SnapshotStore::receive`](raft_core::ports::SnapshotStore::receive).
    ReceiveSnapshot,
    /// [`SnapshotStore::open`](raft_core::ports::SnapshotStore::open).
    OpenSnapshot,
    /// [`SnapshotStore::remove`](raft_core::ports::SnapshotStore::remove), and `remove_before`.
    RemoveSnapshot,
}

impl PortCall {
    /// Every kind, with its name in scenario files and traces.
    pub(crate) const NAMED: [(&'static str, Self); 13] = [
        ("recover", Self::Recover),
        ("persist", Self::Persist),
        ("compact", Self::Compact),
        ("fetch", Self::Fetch),
        ("apply", Self::Apply),
        ("flush", Self::Flush),
        ("query", Self::Query),
        ("capture", Self::Capture),
        ("restore", Self::Restore),
        ("create_snapshot", Self::CreateSnapshot),
        ("receive_snapshot", Self::ReceiveSnapshot),
        ("open_snapshot", Self::OpenSnapshot),
        ("remove_snapshot", Self::RemoveSnapshot),
    ];

    /// Its name in scenario files and traces.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMED.iter().find(|(_, call)| *call == self).map_or("call", |(name, _)| name)
    }
}
