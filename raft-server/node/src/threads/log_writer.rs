//! What writes the log of a node: a thread of its own, or the log that it shares with other groups.

use std::fmt;
use std::sync::Arc;

use tokio::time::timeout_at;

use super::worker::{EndTime, Worker};
use crate::hosted::GroupLog;
use crate::log_task::LogTask;

/// Takes the changes of the log.
pub(crate) enum LogWriter {
    Own(Worker<LogTask>),
    Shared(Arc<dyn GroupLog>, Arc<EndTime>),
}

impl LogWriter {
    /// Returns whether the caller has executed the tasks itself.
    pub(crate) fn push_all(&self, tasks: &mut Vec<LogTask>) -> bool {
        match self {
            Self::Own(worker) => return worker.push_all(tasks),
            Self::Shared(..) if tasks.is_empty() => {}
            Self::Shared(log, _) => log.submit(tasks),
        }
        false
    }

    /// Waits until all changes are written. Returns false if a call of the store does not return.
    pub(crate) async fn finish(&mut self) -> bool {
        match self {
            Self::Own(worker) => worker.finish().await,
            Self::Shared(log, end) => timeout_at(end.deadline(), log.close()).await.is_ok(),
        }
    }
}

impl fmt::Debug for LogWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Own(worker) => worker.fmt(f),
            Self::Shared(..) => f.write_str("Shared"),
        }
    }
}
