//! The threads that maintain one database.

use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use super::background::Background;
use super::counter::Counter;
use super::records::Records;
use super::sweep::Sweep;
use crate::storage::{Database, Rank};

/// What a store without writes keeps in its write buffers.
const IDLE_BYTES_MAX: u64 = 4 << 20;

/// The threads that work on one database. Reads below a compact revision are refused before a
/// sweep begins, and the durable applied index rises after a flush, so nothing else depends on their
/// progress.
#[derive(Debug)]
pub(crate) struct Maintenance {
    sweeper: Background,
    records: Background,
    flusher: Background,
    counter: Background,
    flush_failure: Arc<OnceLock<String>>,
}

impl Maintenance {
    pub(crate) fn start(database: &Arc<Database>, rank: &Rank) -> std::io::Result<Self> {
        let (swept, mut sweep) = (Arc::clone(database), Sweep::new(rank.clone()));
        let sweeper = Background::start("kv-sweeper", move || {
            // The clocks of the nodes decide whose turn it is; nothing depends on whether they agree.
            let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            sweep.step(&swept, time)
        })?;
        database.sweep_state().set_wake(sweeper.wake());
        // An earlier process may not have finished.
        sweeper.request();
        let flushed = Arc::clone(database);
        let flush_failure = Arc::new(OnceLock::new());
        let failure = Arc::clone(&flush_failure);
        let flusher = Background::start("kv-flusher", move || {
            // After a failed write a second one could succeed without the same bytes.
            if failure.get().is_none()
                && let Err(error) = flushed.flush()
            {
                let _ = failure.set(error.to_string());
            }
            if flushed.memory().follows_data() {
                flushed.fit_memory();
            }
            None
        })?;
        let (read, mut records, flush) = (Arc::clone(database), Records::default(), flusher.wake());
        // A start has other work. The first step only begins the interval.
        let (mut has_begun, mut unflushed_bytes) = (false, 0);
        let records = Background::start("kv-records", move || {
            if read.memory().follows_data() {
                read.fit_memory();
                let before = std::mem::replace(&mut unflushed_bytes, read.unflushed_bytes());
                if before == unflushed_bytes
                    && before > IDLE_BYTES_MAX
                    && let Some(flush) = flush.upgrade()
                {
                    // One that is queued serves as well.
                    let _ = flush.try_send(());
                }
            }
            let has_begun = std::mem::replace(&mut has_begun, true);
            Some(if has_begun { records.step(&read) } else { Records::INTERVAL })
        })?;
        records.request();
        let (counted, mut counter) = (Arc::clone(database), Counter::default());
        let counter = Background::start("kv-counter", move || counter.step(&counted))?;
        counter.request();
        Ok(Self { sweeper, records, flusher, counter, flush_failure })
    }

    /// Requests that the counted index follows the written changes.
    pub(crate) fn count(&self) {
        self.counter.request();
    }

    /// Requests a sweep for the last written compaction.
    pub(crate) fn sweep(&self) {
        // It holds the revision that it has reached.
        self.counter.request();
        self.sweeper.request();
    }

    /// Requests a flush of everything written so far.
    pub(crate) fn flush(&self) {
        self.flusher.request();
    }

    /// The error of a flush, if one has failed.
    pub(crate) fn flush_failure(&self) -> Option<&str> {
        self.flush_failure.get().map(String::as_str)
    }

    /// Stops the threads. A sweep in progress is aborted.
    pub(crate) fn stop(&mut self, database: &Database) {
        self.flusher.close();
        self.counter.close();
        self.records.close();
        if self.sweeper.close() {
            database.cancel_background_work();
        }
        self.sweeper.join();
        self.records.join();
        self.flusher.join();
        self.counter.join();
    }
}
