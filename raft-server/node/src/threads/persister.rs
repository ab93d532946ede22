//! The thread that writes the log.

use std::sync::Arc;
use std::time::Instant;

use raft_core::ports::{LogStore, StoreError};
use raft_core::{Entry, LogId, Payload, Persist};
use raft_inline_tasks::then_poll_woken;

use super::executor::{BatchSize, Executor};
use super::work_queue::KEPT_ITEMS;
use crate::error::StopReason;
use crate::log_task::LogTask;
use crate::mailbox::Mailbox;
use crate::observation::counters::{Counters, LogWrite};
use crate::witness_disk::WitnessDisk;

/// After a larger write more work is likely to wait, and this thread leaves the consequences to the runtime.
const INLINE_BYTES_MAX: u64 = 16 << 10;

/// Owns the log store on its thread.
pub(crate) struct Persister {
    pub(crate) store: Box<dyn LogStore>,
    pub(crate) never_blocks: bool,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) counters: Arc<Counters>,
    /// Empty between batches, unless they wait for disk space.
    pub(crate) persists: Vec<Persist>,
    /// `None` unless the node is a witness whose disk is known.
    pub(crate) disk: Option<Box<WitnessDisk>>,
}

impl Executor<LogTask> for Persister {
    /// After a failure the content of the disk is unknown: nothing more is persisted.
    fn execute(&mut self, batch: &mut Vec<LogTask>) -> Result<(), StopReason> {
        let mut compact_to = None;
        for task in batch.drain(..) {
            match task {
                LogTask::Persist(persist) => self.persists.push(persist),
                // The driver of a witness has the free space read.
                LogTask::Compact(LogId::ORIGIN) => {}
                LogTask::Compact(up_to) => compact_to = Some(up_to),
            }
        }
        let written = match self.disk.take() {
            Some(mut disk) => {
                let written = self.write_within(&mut disk, compact_to);
                self.disk = Some(disk);
                written
            }
            None => self.write(compact_to),
        };
        written.map_err(|error| StopReason::Storage(Arc::new(error)))
    }

    fn never_blocks(&self) -> bool {
        self.never_blocks
    }

    /// To remove entries takes a time that the task does not show.
    fn is_brief(&self, batch: &[LogTask]) -> bool {
        let mut size = BatchSize::default();
        batch.iter().all(|task| match task {
            LogTask::Persist(Persist { reset: None, truncate_from: None, entries, .. }) => {
                size.admit_entries(entries)
            }
            LogTask::Persist(_) | LogTask::Compact(_) => false,
        })
    }
}

impl Persister {
    /// As [`write`](Self::write), at a witness. Changes that do not fit wait for a later batch, as on a stalled disk. So the
    /// compaction comes first: it removes only entries that are durable, and may make room.
    fn write_within(
        &mut self,
        disk: &mut WitnessDisk,
        compact_to: Option<LogId>,
    ) -> Result<(), StoreError> {
        let entries = self.persists.iter().flat_map(|persist| &persist.entries);
        let entry_bytes = entries.map(Entry::weight_bytes).sum();
        disk.prepare();
        if let Some(up_to) = compact_to {
            self.store.compact(up_to)?;
            disk.relieve(&mut *self.store);
        }
        if disk.fits(command_bytes(&self.persists)) {
            self.write(None)?;
            disk.on_written(entry_bytes);
        }
        disk.relieve(&mut *self.store);
        Ok(())
    }

    /// Makes all changes durable with one call and one sync, reports that, and then compacts.
    /// Messages wait for the changes and nothing waits for a compaction. It may follow later
    /// changes: none of them removes a compacted entry, unless it resets the log past it.
    fn write(&mut self, compact_to: Option<LogId>) -> Result<(), StoreError> {
        let persists = &mut self.persists;
        if let Some(durable) = persists.last().map(|persist| persist.id) {
            let started = Instant::now();
            let entries = persists.iter().flat_map(|persist| &persist.entries);
            let bytes = entries.map(Entry::weight_bytes).sum();
            let changes = persists.len() as u64;
            self.counters.set_log_write(Some(LogWrite { began: started, changes, bytes }));
            self.store.persist(persists)?;
            self.counters.set_log_write(None);
            self.counters.persist_time.record(started.elapsed());
            self.counters.persists.add(persists.len() as u64);
            let report = || self.mailbox.post(|arrivals| arrivals.persisted = Some(durable));
            if bytes <= INLINE_BYTES_MAX && !self.never_blocks {
                then_poll_woken(report)
            } else {
                report()
            }
            persists.clear();
            persists.shrink_to(KEPT_ITEMS);
        }
        compact_to.map_or(Ok(()), |up_to| self.store.compact(up_to))
    }
}

/// The weight of the commands that a store writes for these changes. It skips those that a later reset removes.
fn command_bytes(persists: &[Persist]) -> u64 {
    let removes_all = |it: &Persist| it.reset.as_ref().is_some_and(|it| !it.keeps_later_entries);
    let written = &persists[persists.iter().rposition(removes_all).unwrap_or(0)..];
    let entries = written.iter().flat_map(|persist| &persist.entries);
    entries.filter(|it| matches!(it.payload, Payload::Command(_))).map(Entry::weight_bytes).sum()
}
