//! The thread that writes the shared log.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use raft_core::ports::StoreError;
use raft_core::{GroupId, Incarnation, Persist, PersistId, Recovered};
use raft_server_node::hosted::{LogReports, LogTask};
use raft_storage::shared_log::SharedLog;
use rustc_hash::FxHashMap;

use super::disk::Disk;
use super::queue::{LogQueue, Reply, Request};
use crate::error::GroupError;
use crate::threads::{Machine, catch_panic};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::log";

/// A sync takes no further change beyond this. The log copies a batch twice, and its cleaning reads a multiple.
const BATCH_BYTES_MAX: u64 = 16 << 20;

type SendReply = Box<dyn FnOnce(&SharedLog) + Send>;

struct Writer {
    log: SharedLog,
    disk: Disk,
    /// The groups whose nodes use the log. The tasks of others are dropped.
    open: FxHashMap<GroupId, OpenGroup>,
    /// The groups with changes in this batch.
    changed: Vec<GroupId>,
    /// What follows the sync of this batch.
    replies: Vec<SendReply>,
}

struct OpenGroup {
    reports: LogReports,
    /// Its last change in this batch, and their number.
    staged: Option<(PersistId, u64)>,
    /// A change that only stores the commit index repeats this number, and needs no cycle.
    reported: Option<PersistId>,
}

/// Writes all that waits with one sync, again and again, until the queue is closed or the store fails. A failure stops
/// all groups: it is unknown what is on the disk.
pub(crate) async fn write_log(
    log: SharedLog,
    disk: Disk,
    queue: Arc<LogQueue>,
    machine: Arc<Machine>,
) {
    let open = FxHashMap::default();
    let mut writer = Writer { log, disk, open, changed: Vec::new(), replies: Vec::new() };
    let mut batch = Vec::new();
    let mut waits = false;
    while queue.take(&mut batch, waits).await {
        if !batch.is_empty() || writer.log.has_staged() {
            queue.update(|progress| progress.writing_since = Some(Instant::now()));
            machine.simulate_write().await;
        }
        let written = catch_panic(|| writer.write(&mut batch, &queue))
            .unwrap_or_else(|message| Err(StoreError::Poisoned(format!("a panic: {message}"))));
        queue.update(|progress| progress.writing_since = None);
        if let Err(error) = written {
            writer.fail(error, &queue);
            // If the disk is full, the next start needs the space of the reserve file to open the store.
            let _ = catch_panic(|| writer.disk.sample(0));
            break;
        }
        waits = !writer.log.has_staged();
    }
    queue.abandon();
    drop(writer);
    queue.has_ended.send_replace(true);
}

impl Writer {
    fn write(
        &mut self,
        batch: &mut Vec<(GroupId, Request)>,
        queue: &LogQueue,
    ) -> Result<(), StoreError> {
        if queue.is_sample_due.swap(false, Ordering::Relaxed) {
            self.disk.sample(0);
        }
        let bytes_max = BATCH_BYTES_MAX.min(self.disk.batch_bytes_max());
        let mut requests = batch.drain(..).peekable();
        loop {
            let (began, copied_bytes) = (Instant::now(), self.log.staged_bytes());
            let mut entry_bytes = 0;
            while self.log.staged_bytes() - copied_bytes < bytes_max
                && let Some((group, request)) = requests.next()
            {
                entry_bytes += request.entry_bytes();
                self.stage(group, request);
            }
            self.disk.before_write(self.log.staged_bytes());
            queue.space.queued_bytes.fetch_sub(entry_bytes, Ordering::Relaxed);
            self.sync(began, queue)?;
            if requests.peek().is_none() {
                return Ok(());
            }
        }
    }

    fn sync(&mut self, began: Instant, queue: &LogQueue) -> Result<(), StoreError> {
        let syncs = u64::from(self.log.has_staged());
        self.log.sync()?;
        let (took, mut changes) = (began.elapsed(), 0);
        self.changed
            .iter()
            .filter_map(|group| self.open.get(group))
            .for_each(|open| open.reports.prefetch());
        for group in self.changed.drain(..) {
            if let Some(open) = self.open.get_mut(&group)
                && let Some((last, count)) = open.staged.take()
            {
                if open.reported.replace(last) == Some(last) {
                    open.reports.count(count, took);
                } else {
                    open.reports.durable(last, count, took);
                }
                changes += count;
            }
        }
        self.replies.drain(..).for_each(|reply| reply(&self.log));
        self.disk.limit_cleaning(&mut self.log);
        self.log.clean()?;
        queue.update(|progress| {
            progress.syncs += syncs;
            progress.changes += changes;
            progress.usage = self.log.usage();
        });
        Ok(())
    }

    fn stage(&mut self, group: GroupId, request: Request) {
        match request {
            Request::Task(task) => self.stage_task(group, &task),
            Request::Open(new, reports, reply) => {
                let created = new.map_or(Ok(()), |new| self.create(group, new));
                if created.is_ok() {
                    self.open.insert(group, OpenGroup { reports, staged: None, reported: None });
                }
                self.reply(reply, move |log| created.map(|()| log.reader(group)));
            }
            Request::Close(reply) => {
                self.open.remove(&group);
                self.reply(reply, |_| Ok(()));
            }
            Request::Recovered(reply) => self.reply(reply, move |log| Ok(recovered(log, group))),
            Request::Reader(reply) => self.reply(reply, move |log| Ok(log.reader(group))),
            Request::MarkFixed(reply) => {
                let mark = self.log.mark_fixed(group);
                self.reply(reply, |_| Ok(mark));
            }
            Request::Destroy(reply) => {
                self.open.remove(&group);
                let destroyed = self.log.destroy(group);
                self.reply(reply, |_| destroyed);
            }
        }
    }

    /// A change that the log refuses stops its group alone.
    fn stage_task(&mut self, group: GroupId, task: &LogTask) {
        let Some(open) = self.open.get_mut(&group) else { return };
        let staged = match task {
            LogTask::Persist(change) => self.log.persist(group, change).inspect(|()| {
                let earlier = open.staged.map_or(0, |(_, count)| count);
                open.staged = Some((change.id, earlier + 1));
                self.changed.push(group);
            }),
            LogTask::Compact(up_to) => self.log.compact(group, *up_to),
        };
        if let Err(error) = staged {
            open.reports.fail(Arc::new(error));
            self.open.remove(&group);
        }
    }

    fn create(
        &mut self,
        group: GroupId,
        (incarnation, first): (Incarnation, Option<Persist>),
    ) -> Result<(), StoreError> {
        self.log.create(group, incarnation)?;
        first.map_or(Ok(()), |first| self.log.persist(group, &first))
    }

    fn reply<T: Send + 'static>(
        &mut self,
        reply: Reply<T>,
        outcome: impl FnOnce(&SharedLog) -> Result<T, StoreError> + Send + 'static,
    ) {
        self.replies.push(Box::new(|log| drop(reply.send(outcome(log).map_err(Arc::new)))));
    }

    fn fail(&self, error: StoreError, queue: &LogQueue) {
        let shown: &dyn std::error::Error = &error;
        tracing::error!(target: TARGET, error = shown, "the shared log has failed: all groups stop");
        let error = Arc::new(error);
        // The groups come first. The host shuts them down when it learns of the failure, and that would be their reason.
        self.open.values().for_each(|open| open.reports.fail(Arc::clone(&error)));
        queue.failure.send_replace(Some(error));
    }
}

fn recovered(log: &SharedLog, group: GroupId) -> Result<Option<Recovered>, GroupError> {
    match log.recovered(group) {
        None if log.damaged().any(|(damaged, _)| damaged == group) => {
            Err(GroupError::Damaged(group))
        }
        recovered => Ok(recovered),
    }
}
