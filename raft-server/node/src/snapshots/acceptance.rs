//! Checks a received state before the core resets its log to it.
//!
//! After that only the snapshot has the entries: if the state machine could not restore it, for example
//! because a later release has captured it, the node could not start again.

use raft_core::LogId;
use raft_core::ports::{
    STATE_CHECK_BYTES, SnapshotError, SnapshotMetadata, SnapshotRefusal, StorageFailure,
};

use super::host::Snapshots;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots::acceptance";

/// The beginning of a state that is received.
pub(super) struct Beginning {
    last: LogId,
    /// The bytes that are checked.
    length: usize,
    received: Vec<u8>,
    is_checked: bool,
}

impl Beginning {
    pub(super) fn of(metadata: &SnapshotMetadata) -> Self {
        let length = usize::try_from(metadata.size_bytes).unwrap_or(usize::MAX);
        let length = length.min(STATE_CHECK_BYTES);
        Self { last: metadata.last, length, received: Vec::new(), is_checked: false }
    }

    /// Checks the beginning as soon as this chunk completes it. One that an earlier transfer has received
    /// is checked by [`Beginning::finish`].
    pub(super) fn receive(
        &mut self,
        offset: u64,
        chunk: &[u8],
        snapshots: &Snapshots,
    ) -> Result<(), SnapshotRefusal> {
        if self.is_checked || offset != self.received.len() as u64 {
            return Ok(());
        }
        let missing = self.length - self.received.len();
        self.received.extend_from_slice(&chunk[..missing.min(chunk.len())]);
        if self.received.len() == self.length {
            snapshots.check(self.last, &self.received)?;
            self.is_checked = true;
        }
        Ok(())
    }

    /// The snapshot is complete and published. If it is refused, it is removed again.
    pub(super) fn finish(&self, snapshots: &Snapshots) -> Result<(), SnapshotRefusal> {
        if self.is_checked { Ok(()) } else { snapshots.check_held(self.last) }
    }
}

impl Snapshots {
    /// Checks the beginning of a snapshot in the store. One that is refused is removed.
    pub(super) fn check_held(&self, last: LogId) -> Result<(), SnapshotRefusal> {
        if self.state_check().is_none() {
            return Ok(());
        }
        let beginning = self.beginning(last).map_err(|error| refused(last, &error.to_string()))?;
        self.check(last, &beginning).inspect_err(|_| {
            if let Err(error) = self.store().remove(last) {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(target: TARGET, %last, error, "a refused snapshot cannot be removed");
            }
        })
    }

    fn check(&self, last: LogId, beginning: &[u8]) -> Result<(), SnapshotRefusal> {
        let checked = self.state_check().map_or(Ok(()), |check| check(last, beginning));
        checked.map_err(|failure: StorageFailure| refused(last, &failure.reason))
    }

    fn beginning(&self, last: LogId) -> Result<Vec<u8>, SnapshotError> {
        let removed = || SnapshotError::Invalid(format!("the snapshot {last} is removed"));
        let mut reader = self.store().open(last)?.ok_or_else(removed)?;
        let mut beginning = vec![0; STATE_CHECK_BYTES];
        let mut length = 0;
        while length < beginning.len() {
            let read = reader.read(&mut beginning[length..]).map_err(|failure| {
                let what = format!("the snapshot up to entry {last}");
                SnapshotError::Corrupt { what, detail: failure.reason }
            })?;
            if read == 0 {
                break;
            }
            length += read;
        }
        beginning.truncate(length);
        Ok(beginning)
    }
}

fn refused(last: LogId, reason: &str) -> SnapshotRefusal {
    tracing::warn!(target: TARGET, %last, reason, "a snapshot is refused, because this node cannot restore it");
    SnapshotRefusal::Failed(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::ports::{SnapshotStore, StateCheck};
    use raft_core::{LogIndex, Membership, Term};
    use raft_storage::MemSnapshotStore;

    use super::super::options::SnapshotOptions;
    use super::*;
    use crate::mailbox::{Mailbox, QueueLimits};

    /// A transfer that continues begins after the bytes that are checked.
    #[test]
    fn refused_snapshot_of_a_continued_transfer_is_removed() {
        let last = LogId::new(Term(1), LogIndex(5));
        let store = MemSnapshotStore::default();
        let mut writer = store.create(last, (LogIndex::ZERO, Membership::default())).unwrap();
        writer.write(b"format 9").unwrap();
        let metadata = writer.finish().unwrap();
        let mailbox = Arc::new(Mailbox::new(QueueLimits::default()));
        let snapshots = Snapshots::new(SnapshotOptions::new(store), mailbox, Arc::default());
        let check: StateCheck = Arc::new(|_, beginning| {
            let reason = String::from_utf8_lossy(beginning).into_owned();
            Err(StorageFailure { reason })
        });
        snapshots.on_opened(Some(check));
        let mut beginning = Beginning::of(&metadata);
        beginning.receive(4, b"at 9", &snapshots).unwrap();
        let refusal = beginning.finish(&snapshots).unwrap_err();
        assert_eq!(refusal, SnapshotRefusal::Failed("format 9".to_owned()));
        assert!(snapshots.list().is_empty());
    }
}
