//! The thread that reads older entries back from the log store.

use std::sync::Arc;

use raft_core::ports::{LogReader, StoreError};
use raft_core::{EntriesFetched, FetchEntries, LogIndex};

use super::work_queue::WorkQueue;
use crate::error::StopReason;
use crate::mailbox::{EntriesRequest, LogHolds, Mailbox};

/// What a stream of commands reads at a time, and holds in memory.
const STREAM_BYTES_MAX: u64 = 256 << 10;

/// Work for the log reader.
#[derive(Debug)]
pub(crate) enum ReadTask {
    /// Entries for the core.
    Fetch(FetchEntries),
    /// Entries for a stream of commands.
    Stream(EntriesRequest),
    /// Entries from the first to the last of these, whose weight the holds need.
    Weigh(LogIndex, LogIndex, Arc<LogHolds>),
}

/// Reads until the queue is closed. Only durable entries are requested. If one cannot be read, the disk has
/// failed or the data is damaged, and the node stops.
pub(crate) async fn run(
    mut reader: Box<dyn LogReader>,
    mailbox: &Mailbox,
    queue: &WorkQueue<ReadTask>,
) {
    let mut batch = Vec::new();
    while queue.take(&mut batch).await {
        // Replication comes first.
        batch.sort_by_key(|task| !matches!(task, ReadTask::Fetch(_)));
        for task in batch.drain(..) {
            if let Err(error) = read(&mut *reader, task, mailbox) {
                queue.close();
                return mailbox.fail(StopReason::Storage(Arc::new(error)));
            }
        }
    }
}

fn read(reader: &mut dyn LogReader, task: ReadTask, mailbox: &Mailbox) -> Result<(), StoreError> {
    match task {
        ReadTask::Fetch(fetch) => {
            let entries = reader.read(fetch.from, fetch.last, fetch.bytes_max)?;
            let fetched = EntriesFetched { id: fetch.id, from: fetch.from, entries };
            mailbox.post(|arrivals| arrivals.fetched.push(fetched));
        }
        ReadTask::Stream(request) if request.outcome.is_closed() => {}
        ReadTask::Stream(EntriesRequest { from, last, outcome }) => {
            let _ = outcome.send(Ok(reader.read(from, last, STREAM_BYTES_MAX)?));
        }
        ReadTask::Weigh(from, last, holds) => {
            holds.on_weighed(&reader.read(from, last, STREAM_BYTES_MAX)?);
            // The driver looks at the holds in its next cycle.
            mailbox.post(|_| {});
        }
    }
    Ok(())
}
