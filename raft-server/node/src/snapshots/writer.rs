//! Reads captured states into the snapshot store, and removes snapshots.

use std::fmt;

use raft_core::ports::{SnapshotError, StorageFailure};
use raft_core::{LogId, LogIndex, Membership};

use super::host::Snapshots;
use crate::capture::{CapturePurpose, Captured, Unwanted};
use crate::mailbox::SnapshotReport;
use crate::snapshot_error::TooLittleSpace;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots::writer";

/// Bytes that are read from a captured state at a time.
const READ_BYTES: usize = 256 << 10;
/// Bytes after which the free space is checked again.
const CHECKED_BYTES: u64 = 64 << 20;

/// Work for the thread that writes snapshots.
#[derive(Debug)]
pub(crate) enum SnapshotTask {
    /// Make a snapshot of this captured state, with the configuration in force at its last entry.
    Write(Captured, (LogIndex, Membership)),
    /// Remove the snapshots with an earlier last entry: the log is compacted past them.
    RemoveBefore(LogIndex),
    /// Remove this snapshot: it was received and not installed.
    Discard(LogId),
    /// Free what this captured state holds.
    Free(Unwanted),
}

/// Why a captured state is no snapshot.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error("the captured state cannot be read: {0}")]
    Source(#[from] StorageFailure),
    #[error(transparent)]
    Store(#[from] SnapshotError),
    #[error(transparent)]
    Space(#[from] TooLittleSpace),
    #[error("the node shuts down")]
    Stopped,
}

impl Snapshots {
    /// Executes a task. A snapshot that is being written is abandoned once `stops` returns true.
    pub(crate) fn execute(&self, task: SnapshotTask, stops: impl Fn() -> bool) {
        match task {
            SnapshotTask::Write(captured, membership) => {
                self.report(self.write(captured, membership, stops));
            }
            SnapshotTask::RemoveBefore(index) => self.remove_before(index),
            SnapshotTask::Discard(last) => self.discard(last),
            SnapshotTask::Free(Unwanted(source)) => drop(source),
        }
    }

    fn write(
        &self,
        captured: Captured,
        membership: (LogIndex, Membership),
        stops: impl Fn() -> bool,
    ) -> SnapshotReport {
        let last = captured.last;
        match self.copy(captured, membership, stops) {
            Ok(size_bytes) => {
                tracing::info!(target: TARGET, %last, size_bytes, "snapshot taken");
                self.counters.snapshots_taken.add(1);
                // The newest one serves followers, and a restart.
                self.remove_before(last.index);
                SnapshotReport::Taken(last)
            }
            Err(error) => {
                self.on_capture_failed(last, &error);
                self.last_failure.send(Some(error.to_string()));
                SnapshotReport::NotTaken(error.to_string())
            }
        }
    }

    /// Copies a captured state into the store. Returns its size in bytes.
    pub(super) fn copy(
        &self,
        captured: Captured,
        membership: (LogIndex, Membership),
        stops: impl Fn() -> bool,
    ) -> Result<u64, WriteError> {
        let Captured { last, mut source, purpose } = captured;
        // A host that is low on space frees it by moving groups away, and their new members need snapshots.
        let uses_reserve =
            self.options.permits.is_some() && matches!(purpose, CapturePurpose::ForFollowers(_));
        let mut writer = self.store().create(last, membership)?;
        let mut buffer = vec![0; READ_BYTES];
        let mut checked = None;
        loop {
            if stops() {
                return Err(WriteError::Stopped);
            }
            if !uses_reserve
                && checked.is_none_or(|checked| writer.offset() - checked >= CHECKED_BYTES)
            {
                self.options.check_space(CHECKED_BYTES)?;
                checked = Some(writer.offset());
            }
            let length = source.read(&mut buffer)?;
            if length == 0 {
                return Ok(writer.finish()?.size_bytes);
            }
            if uses_reserve {
                // The sample of the free space may be older than the last writes.
                self.options
                    .check_reserved_space((writer.offset() + length as u64).min(CHECKED_BYTES))?;
            }
            if writer.offset() == 0
                && let Some(directory) = source.files_directory()
            {
                writer.link_from(directory);
            }
            writer.write(&buffer[..length])?;
        }
    }

    /// Logs and counts a capture that failed.
    pub(crate) fn on_capture_failed(&self, last: LogId, reason: &dyn fmt::Display) {
        self.counters.snapshots_failed.add(1);
        tracing::warn!(target: TARGET, %last, %reason, "no snapshot taken");
    }

    /// Removes a snapshot that was received and not installed.
    fn discard(&self, last: LogId) {
        tracing::info!(target: TARGET, %last, "removing a snapshot that was not installed");
        if let Err(error) = self.store().remove(last) {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(target: TARGET, %last, error, "a snapshot cannot be removed");
        }
        self.deliveries.on_removed(last);
    }

    /// Removes old snapshots. One that stays takes space and does no other harm.
    pub(super) fn remove_before(&self, index: LogIndex) {
        if let Err(error) = self.store().remove_before(index) {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(target: TARGET, %index, error, "old snapshots cannot be removed");
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::sync::Arc;

    use raft_core::{ClusterId, GroupId, Identity, Incarnation, NodeId, Term};
    use raft_storage::FileSnapshotStore;
    use raft_storage::file_set::CapturedFiles;

    use super::super::options::SnapshotOptions;
    use super::*;
    use crate::mailbox::{Mailbox, QueueLimits};

    #[test]
    fn captured_files_are_linked_into_the_store() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let (cluster, group, incarnation) = (ClusterId(1), GroupId(0), Incarnation(1));
        let identity = Identity { cluster, group, node: NodeId(1), incarnation };
        let options =
            SnapshotOptions::new(FileSnapshotStore::open(path("store"), identity).unwrap());
        let mailbox = Arc::new(Mailbox::new(QueueLimits::default()));
        let snapshots = Snapshots::new(options, mailbox, Arc::default());
        fs::write(path("table"), "rows").unwrap();
        fs::create_dir(path("captured")).unwrap();
        fs::hard_link(path("table"), path("captured/table")).unwrap();
        let source = Box::new(CapturedFiles::new(path("captured"), b"", |_| true).unwrap());
        let (last, purpose) = (LogId::new(Term(1), LogIndex(5)), CapturePurpose::Durability);
        let membership = (LogIndex::ZERO, Membership::default());
        snapshots.copy(Captured { last, source, purpose }, membership, || false).unwrap();
        assert!(!path("captured").exists());
        assert_eq!(fs::metadata(path("table")).unwrap().nlink(), 2);
    }
}
