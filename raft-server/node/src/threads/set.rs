//! The threads of a node, and the work that a cycle of the driver collects for them.

use bytes::Bytes;
use raft_core::{CommittedEntries, LogId, LogIndex, Persist, RequestId};

use super::applier::ApplierTask;
use super::log_reader::ReadTask;
use super::log_writer::LogWriter;
use super::on_demand::OnDemand;
use super::worker::Worker;
use crate::capture::CapturePurpose;
use crate::host::NodeThread;
use crate::log_task::LogTask;
use crate::snapshots::writer::SnapshotTask;

/// The threads of a node. Work is collected over a cycle and passed on by [`Threads::submit`] and
/// [`Threads::submit_to_applier`], with at most one wake-up for each thread.
#[derive(Debug)]
pub(crate) struct Threads {
    persister: LogWriter,
    log_reader: OnDemand<ReadTask>,
    applier: Worker<ApplierTask>,
    /// `None` in a node without a snapshot store.
    snapshot_writer: Option<OnDemand<SnapshotTask>>,
    log_tasks: Vec<LogTask>,
    reads: Vec<ReadTask>,
    tasks: Vec<ApplierTask>,
    snapshot_tasks: Vec<SnapshotTask>,
    applier_tasks: u64,
    /// Whether the driver has ever called a port itself.
    has_executed: bool,
    /// Whether a pass has lent `log_tasks`, and submits them.
    is_in_pass: bool,
}

impl Threads {
    pub(crate) const fn new(
        persister: LogWriter,
        log_reader: OnDemand<ReadTask>,
        applier: Worker<ApplierTask>,
        snapshot_writer: Option<OnDemand<SnapshotTask>>,
    ) -> Self {
        Self {
            persister,
            log_reader,
            applier,
            snapshot_writer,
            log_tasks: Vec::new(),
            reads: Vec::new(),
            tasks: Vec::new(),
            snapshot_tasks: Vec::new(),
            applier_tasks: 0,
            has_executed: false,
            is_in_pass: false,
        }
    }

    /// Collects the changes of the log in this buffer, until [`take_for_log`](Self::take_for_log).
    pub(crate) fn lend_for_log(&mut self, buffer: Vec<LogTask>) {
        (self.log_tasks, self.is_in_pass) = (buffer, true);
    }

    pub(crate) fn take_for_log(&mut self) -> Vec<LogTask> {
        self.is_in_pass = false;
        std::mem::take(&mut self.log_tasks)
    }

    pub(crate) fn prefetch(&self) {
        self.applier.prefetch();
    }

    pub(crate) fn persist(&mut self, persist: Persist) {
        self.log_tasks.push(LogTask::Persist(persist));
    }

    /// Removes the entries of the log up to this one.
    pub(crate) fn compact(&mut self, up_to: LogId) {
        self.log_tasks.push(LogTask::Compact(up_to));
    }

    pub(crate) fn read(&mut self, task: ReadTask) {
        self.reads.push(task);
    }

    pub(crate) fn apply(&mut self, entries: CommittedEntries) {
        self.tasks.push(ApplierTask::Apply(entries));
    }

    /// Ends the state in which the applier discards entries after the failure at this one.
    pub(crate) fn resume_apply(&mut self, failed: LogIndex) {
        self.tasks.push(ApplierTask::Resume(failed));
    }

    /// Restores the state machine to a snapshot.
    pub(crate) fn restore(&mut self, last: LogId) {
        self.tasks.push(ApplierTask::Restore(last));
    }

    /// Captures the state machine.
    pub(crate) fn capture(&mut self, purpose: CapturePurpose) {
        self.tasks.push(ApplierTask::Capture(purpose));
    }

    /// Work on the snapshot store.
    pub(crate) fn snapshot(&mut self, task: SnapshotTask) {
        self.snapshot_tasks.push(task);
    }

    pub(crate) fn query(&mut self, id: RequestId, query: Bytes) {
        self.tasks.push(ApplierTask::Query(id, query));
    }

    /// Passes the collected work to all threads but the applier. The driver calls a port itself only if that declares
    /// that it never blocks, however quick it was so far: a call that does not return would hold up heartbeats, and the
    /// step-down of a leader whose disk makes no progress.
    pub(crate) fn submit(&mut self) {
        self.has_executed |= !self.is_in_pass && self.persister.push_all(&mut self.log_tasks);
        self.log_reader.push_all(&mut self.reads);
        match &mut self.snapshot_writer {
            Some(writer) => writer.push_all(&mut self.snapshot_tasks),
            // Captured states that no caller reads.
            None => self.snapshot_tasks.clear(),
        }
    }

    /// Whether the work that is collected for the applier is only to apply entries.
    pub(crate) fn has_only_entries_for_applier(&self) -> bool {
        self.tasks.iter().all(|task| matches!(task, ApplierTask::Apply(_)))
    }

    pub(crate) fn submit_to_applier(&mut self) {
        self.applier_tasks += self.tasks.len() as u64;
        self.has_executed |= self.applier.push_all(&mut self.tasks);
    }

    /// Whether the driver calls a port itself. It then finds the report in the mailbox right after its cycle.
    pub(crate) const fn is_driver_executing(&self) -> bool {
        self.has_executed
    }

    /// How many tasks were passed to the applier.
    pub(crate) const fn applier_tasks(&self) -> u64 {
        self.applier_tasks
    }

    /// Frees the room for work that is not collected now.
    pub(crate) fn shrink(&mut self) {
        if !self.is_in_pass {
            self.log_tasks.shrink_to_fit();
        }
        self.reads.shrink_to_fit();
        self.tasks.shrink_to_fit();
        self.snapshot_tasks.shrink_to_fit();
    }

    /// Waits until the threads have finished all work, and have ended. Returns one that is left behind in
    /// a call that does not return, if any is.
    pub(crate) async fn finish(&mut self) -> Option<NodeThread> {
        // All of them finish at the same time.
        self.log_reader.close();
        self.applier.close();
        let mut ended = vec![
            (self.persister.finish().await, NodeThread::Log),
            (self.log_reader.finish().await, NodeThread::Read),
            (self.applier.finish().await, NodeThread::Apply),
        ];
        if let Some(writer) = &mut self.snapshot_writer {
            ended.push((writer.finish().await, NodeThread::Snapshot));
        }
        ended.into_iter().find_map(|(has_ended, thread)| (!has_ended).then_some(thread))
    }
}
