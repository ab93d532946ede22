//! The shared log as the node of one group uses it.

use std::sync::Arc;

use raft_core::ports::{LogReader, StoreError};
use raft_core::{GroupId, Incarnation, Persist};
use raft_server_node::hosted::{GroupLog, LogReports, LogTask, Pending};

use super::queue::{LogQueue, Request};

/// Passes the changes of one group to the queue.
pub(crate) struct LogOfGroup {
    pub(crate) queue: Arc<LogQueue>,
    pub(crate) group: GroupId,
    /// That of a group which the log does not have yet.
    pub(crate) new: Option<Incarnation>,
}

impl GroupLog for LogOfGroup {
    fn open(
        &self,
        first: Option<Persist>,
        reports: LogReports,
    ) -> Pending<Result<Box<dyn LogReader>, StoreError>> {
        let new = self.new.map(|incarnation| (incarnation, first));
        let opened = self.queue.request(self.group, |reply| Request::Open(new, reports, reply));
        Box::pin(async {
            let operation = "writing to the shared log".to_owned();
            opened.await.map_err(|error| StoreError::Io { operation, source: Box::new(error) })
        })
    }

    fn submit(&self, tasks: &mut Vec<LogTask>) {
        self.queue.push(tasks.drain(..).map(|task| (self.group, Request::Task(task))));
    }

    fn close(&self) -> Pending<()> {
        let closed = self.queue.request(self.group, Request::Close);
        Box::pin(async { drop(closed.await) })
    }
}
