//! The thread that writes and removes snapshots.

use super::work_queue::WorkQueue;
use crate::snapshots::Snapshots;
use crate::snapshots::writer::SnapshotTask;

/// Runs until the queue is closed. A snapshot that is being written then is abandoned.
pub(crate) async fn run(snapshots: &Snapshots, queue: &WorkQueue<SnapshotTask>) {
    let mut batch = Vec::new();
    while queue.take(&mut batch).await {
        for task in batch.drain(..) {
            snapshots.execute(task, || queue.is_closed());
        }
    }
}
