//! The part of one group in a log that many share.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{LogReader, StoreError};
use raft_core::{Persist, PersistId, Recovered};

use crate::error::StopReason;
use crate::log_task::LogTask;
use crate::mailbox::Mailbox;
use crate::observation::counters::Counters;
use crate::prefetch::prefetch;

/// Takes the changes of one group, and reports them later. No call blocks.
pub trait GroupLog: Send + Sync {
    /// Begins to use the log. A new group exists from now on, with `first` in the same write. Returns a reader once that
    /// is durable.
    fn open(
        &self,
        first: Option<Persist>,
        reports: LogReports,
    ) -> Pending<Result<Box<dyn LogReader>, StoreError>>;

    /// Takes all of these tasks.
    fn submit(&self, tasks: &mut Vec<LogTask>);

    /// Ends once all that was submitted is written, or never will be.
    fn close(&self) -> Pending<()>;
}

/// The result of a call of a [`GroupLog`].
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The log of a group that starts.
#[allow(missing_debug_implementations, reason = "the log has none")]
pub struct LogOpening {
    /// What it holds.
    pub recovered: Recovered,
    /// Where changes go.
    pub log: Arc<dyn GroupLog>,
}

/// Tells a group how its changes have ended.
#[derive(Debug)]
pub struct LogReports {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) counters: Arc<Counters>,
}

impl LogReports {
    /// So many changes, of which this is the last, became durable in a write that took this long.
    pub fn durable(&self, last: PersistId, changes: u64, took: Duration) {
        self.count(changes, took);
        self.mailbox.report_persisted(last);
    }

    /// Counts changes of which the core need not know.
    pub fn count(&self, changes: u64, took: Duration) {
        self.counters.persist_time.record(took);
        self.counters.persists.add(changes);
    }

    /// Prepares a report.
    pub fn prefetch(&self) {
        prefetch(&*self.mailbox);
        prefetch(&self.counters.persists);
        prefetch(&self.counters.persist_time);
    }

    /// Stops the group.
    pub fn fail(&self, error: Arc<StoreError>) {
        self.mailbox.fail(StopReason::Storage(error));
    }
}
