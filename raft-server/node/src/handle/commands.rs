//! The committed commands of a node, as a stream.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Entry, LogId, LogIndex, Payload, Retention};
use tokio::sync::oneshot;

use super::node_handle::NodeHandle;
use crate::error::StreamError;
use crate::mailbox::{EntriesRequest, LogHold, Mailbox, SnapshotReport};
use crate::shared::Shared;

/// What a stream keeps from compaction by default.
const KEPT_BYTES_MAX: u64 = 256 << 20;

/// The commands that a node has applied, in the order of the log and without a gap
/// ([`NodeHandle::commands`]). Every member returns the same ones.
///
/// The stream keeps the entries that it has not returned from compaction, within a budget. It never delays the
/// node, and does not keep it running.
#[derive(Debug)]
pub struct CommandStream {
    shared: Arc<Shared>,
    /// The last entry that was read from the log.
    read_to: LogIndex,
    /// Read, and not returned yet.
    commands: VecDeque<(LogId, Bytes)>,
    /// Outlives a call that is cancelled.
    reading: Option<oneshot::Receiver<Result<Vec<Entry>, StreamError>>>,
    /// The entries from the beginning of the last read on: the consumer may not be done with them.
    retention: Retention,
    hold: LogHold,
    /// Dropped after the hold. `None` in a single node.
    releases: Option<Releases>,
}

/// Tells the driver that a hold has shrunk or ended. An idle group of a host has no tick with which it would compact.
#[derive(Debug)]
struct Releases(Arc<Mailbox>);

impl NodeHandle {
    /// The committed commands from the index `from` on, for a capture of changes. Entries without a command are
    /// left out, so indexes have gaps. To continue an earlier stream, at any member, pass the index after that of
    /// the last command that was processed.
    #[must_use]
    pub fn commands(&self, from: LogIndex) -> CommandStream {
        let shared = Arc::clone(self.shared());
        let read_to = LogIndex(from.get().saturating_sub(1));
        let mut retention = Retention { after: read_to, bytes_max: KEPT_BYTES_MAX };
        let hold = shared.log_holds.hold(&mut retention);
        let is_hosted = shared.snapshots().is_some_and(|it| it.permits().is_some());
        let releases = is_hosted.then(|| Releases(Arc::clone(&shared.mailbox)));
        CommandStream {
            shared,
            read_to,
            commands: VecDeque::new(),
            reading: None,
            retention,
            hold,
            releases,
        }
    }
}

impl CommandStream {
    /// Sets how many bytes of the log this stream keeps from compaction, counted as in
    /// [`CompactionPolicy`](raft_core::CompactionPolicy). The default is 256 MiB. The disk needs room for them.
    #[must_use]
    pub fn kept_bytes_max(mut self, bytes_max: u64) -> Self {
        self.retention.bytes_max = bytes_max;
        self.hold.set(self.retention);
        self
    }

    /// Waits for the next command. This node has applied it by then. If the future is dropped, no command is lost.
    ///
    /// # Errors
    /// When the log lacks the next entry, or the node has stopped. Further calls fail as well.
    pub async fn next(&mut self) -> Result<(LogId, Bytes), StreamError> {
        loop {
            if let Some(command) = self.commands.pop_front() {
                return Ok(command);
            }
            // A read that a compaction has overtaken returns nothing. The driver refuses the next one.
            for entry in self.read().await? {
                if let Payload::Command(command) = entry.payload {
                    let executed = match &self.shared.managed {
                        Some(view) => view.executed(entry.id.index, &command)?,
                        None => Some(command),
                    };
                    self.commands.extend(executed.map(|command| (entry.id, command)));
                }
                self.read_to = entry.id.index;
            }
        }
    }

    async fn read(&mut self) -> Result<Vec<Entry>, StreamError> {
        let reading = match &mut self.reading {
            Some(reading) => reading,
            None => {
                self.retention.after = self.read_to;
                self.hold.set(self.retention);
                self.releases.iter().for_each(Releases::report);
                let from = self.read_to.next();
                let last = self.shared.applied_to(from).await.ok_or(StreamError::Stopped)?;
                let (outcome, reading) = oneshot::channel();
                let request = EntriesRequest { from, last, outcome };
                self.shared.mailbox.post(|arrivals| arrivals.entries_requests.push(request));
                self.reading.insert(reading)
            }
        };
        let read = reading.await;
        self.reading = None;
        read.unwrap_or(Err(StreamError::Stopped))
    }
}

impl Releases {
    fn report(&self) {
        self.0.post(|arrivals| arrivals.snapshot_reports.push(SnapshotReport::Released));
    }
}

impl Drop for Releases {
    fn drop(&mut self) {
        self.report();
    }
}
