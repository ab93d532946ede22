//! The log stores on disk.

use std::fs;
use std::path::Path;
use std::sync::PoisonError;

use raft_core::ports::{LogStore, StoreError};
use raft_core::{BrokenMark, Entry, HardState, LogId, LogIndex, NodeId, Persist, Term};
use raft_storage::conformance::system_calls::Operation;
use raft_storage::{FileLogOptions, FileLogStore, MemLogStore, OpenError};

use crate::failures::{Progress, RUNNING, Workload, survives_errors, survives_power_failures};
use crate::history::{Found, append, found, found_in, history, id, replace, voters};
use crate::setup::{IDENTITY, directory_in_memory};
use crate::trace::{can_trace, record, traced_directory};

const TERMS: u64 = 16;
/// Entries that a compaction keeps.
const KEPT: usize = 40;

/// Opens the store under test.
type Open<S> = fn(&Path) -> Result<S, OpenError>;

enum Step {
    Persist(Vec<Persist>),
    Compact(LogId),
    ReleaseSpareSpace,
}

/// Persists and compactions.
struct LogWorkload<S> {
    open: Open<S>,
    steps: Vec<Step>,
    /// The state of the log after each number of steps.
    states: Vec<Found>,
}

impl<S: LogStore> LogWorkload<S> {
    fn new(open: Open<S>) -> Self {
        let steps = steps();
        let mut model = MemLogStore::new();
        let mut states = vec![found(model.restarted())];
        for step in &steps {
            step.apply(&mut model).expect("the model accepts it");
            states.push(found(model.restarted()));
        }
        Self { open, steps, states }
    }

    fn opened(&self, directory: &Path) -> Result<(S, Found), String> {
        let mut store = (self.open)(directory).map_err(|error| error.to_string())?;
        let found = found_in(&mut store).map_err(|error| error.to_string())?;
        Ok((store, found))
    }

    /// The number of steps after which the log was like this: after all persists among the first `done`
    /// steps, and at most with the next step. A compaction need not be durable.
    fn position_of(&self, found: &Found, done: usize) -> Result<usize, String> {
        let is_persist = |step: &Step| matches!(step, Step::Persist(_));
        let first = self.steps[..done].iter().rposition(is_persist).map_or(0, |last| last + 1);
        let last = (done + 1).min(self.steps.len());
        let position = (first..=last).rev().find(|&position| self.states[position] == *found);
        position.ok_or_else(|| {
            let (expected, found) = (describe(&self.states[done]), describe(found));
            format!("the log is not that after {done} steps: {found} instead of {expected}")
        })
    }
}

fn describe((recovered, entries): &Found) -> String {
    let memberships: Vec<_> = recovered.memberships.iter().map(|(index, _)| index.get()).collect();
    format!(
        "{:?}, base {}, last entry {}, {} entries, memberships {memberships:?}, broken {:?}",
        recovered.hard_state,
        recovered.base,
        recovered.terms.last(),
        entries.len(),
        recovered.broken
    )
}

impl<S: LogStore> Workload for LogWorkload<S> {
    fn steps(&self) -> usize {
        self.steps.len()
    }

    fn run(&self, directory: &Path, progress: &mut Progress) {
        let opened = || self.opened(directory);
        let (mut store, _) = opened().or_else(|_| opened()).expect("opens the second time");
        let mut done = 0;
        while let Some(step) = self.steps.get(done) {
            match step.apply(&mut store) {
                Ok(()) => done += 1,
                Err(error) => {
                    let refused = store.persist(&[append(1_000, 1_000, 1_000)]);
                    assert!(matches!(refused, Err(StoreError::Poisoned(_))), "used after {error}");
                    drop(store);
                    let (reopened, found) = opened().expect("opens after the error");
                    done = self.position_of(&found, done).expect("what was acknowledged is there");
                    store = reopened;
                }
            }
            progress.report(done);
        }
    }

    fn check(&self, directory: &Path, done: usize) -> Result<(), String> {
        let (mut store, found) = self.opened(directory)?;
        self.position_of(&found, done)?;
        let last = found.0.terms.last().index.get();
        let next = append(2 * TERMS, last + 1, last + 3);
        store.persist(std::slice::from_ref(&next)).map_err(|error| error.to_string())?;
        drop(store);
        let (_, (_, entries)) = self.opened(directory)?;
        let next: Vec<Entry> = next.entries.iter().cloned().collect();
        entries.ends_with(&next).then_some(()).ok_or_else(|| "new entries are missing".to_owned())
    }
}

impl Step {
    fn apply(&self, store: &mut impl LogStore) -> Result<(), StoreError> {
        match self {
            Self::Persist(changes) => store.persist(changes),
            Self::Compact(up_to) => store.compact(*up_to),
            Self::ReleaseSpareSpace => {
                store.release_spare_space();
                // It reports a failure with the next call.
                store.persist(&[])
            }
        }
    }
}

/// Elections, appends of small and large batches, truncations, compactions, and a broken mark.
fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = history().into_iter().map(Step::Persist).collect();
    let mut log = vec![id(8, 54)];
    for term in 9..9 + TERMS {
        let hard_state = HardState {
            term: Term(term),
            voted_for: Some(NodeId(term % 3 + 1)),
            commit: LogIndex(0),
        };
        steps.push(Step::Persist(vec![Persist {
            hard_state: Some(hard_state),
            ..append(term, 1, 0)
        }]));
        let last = log.last().expect("it is never empty").index.get();
        let mut change = if term % 4 == 0 {
            log.truncate(log.len() - 2);
            replace(term, last - 1, last + 4)
        } else {
            append(term, last + 1, last + 6)
        };
        change.hard_state = None;
        let mut entries: Vec<Entry> = change.entries.iter().cloned().collect();
        // Several of these in a log need more than a sector.
        let members: Vec<u64> = (1..=50).collect();
        entries[0] = Entry::membership(entries[0].id, voters(&members));
        if term % 3 == 0 {
            entries[1] = Entry::command(entries[1].id, vec![b'x'; 5_000].into());
        }
        log.extend(entries.iter().map(|entry| entry.id));
        steps.push(Step::Persist(vec![Persist { entries: entries.into(), ..change }]));
        if log.len() > KEPT {
            log.drain(..log.len() - KEPT);
            steps.push(Step::Compact(log[0]));
            steps.extend((term % 5 == 0).then_some(Step::ReleaseSpareSpace));
        }
    }
    let LogId { term, index } = *log.last().expect("it is never empty");
    steps.extend([Step::Compact(LogId { term, index }), Step::ReleaseSpareSpace]);
    // After so many the write-ahead log of RocksDB ends with zeros.
    for next in (index.get() + 1..).take(30) {
        steps.push(Step::Persist(vec![Persist {
            hard_state: None,
            ..append(term.get(), next, next)
        }]));
    }
    let broken = BrokenMark { index, reason: "division by zero".to_owned() };
    let change = Persist { hard_state: None, broken: Some(broken), ..append(1, 1, 0) };
    steps.push(Step::Persist(vec![change]));
    steps
}

/// Segments so small that they are used again soon.
fn in_files(directory: &Path) -> Result<FileLogStore, OpenError> {
    let options = FileLogOptions { segment_bytes: 4 << 10, segments_min: 2 };
    FileLogStore::open(directory, IDENTITY, options)
}

#[test]
fn log_in_files_survives_power_failures() {
    let test = "logs::log_in_files_survives_power_failures";
    survives_power_failures(test, &LogWorkload::new(in_files), 2_000, &[]);
}

/// After a failed sync the pages read as if they were written, and a second sync does not write them.
#[test]
fn log_in_files_survives_power_failures_after_a_failed_sync() {
    let test = "logs::log_in_files_survives_power_failures_after_a_failed_sync";
    let every_third = ["-e", "inject=fdatasync:error=EIO:when=5+3"];
    survives_power_failures(test, &LogWorkload::new(in_files), 1_000, &every_third);
}

#[test]
fn log_in_files_survives_the_failure_of_any_call() {
    let test = "logs::log_in_files_survives_the_failure_of_any_call";
    survives_errors(test, &LogWorkload::new(in_files), 25);
}

/// The next process would write entries into a file that a power failure removes.
#[test]
fn start_syncs_the_name_of_a_segment_that_an_ended_process_has_created() {
    const SEGMENT: &str = "segments/00000099";
    if let Some(directory) = traced_directory() {
        drop(in_files(&directory).unwrap());
        fs::write(directory.join(SEGMENT), "").unwrap();
        in_files(&directory).unwrap().recover().unwrap();
    } else if can_trace() {
        let _running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        let root = directory_in_memory();
        let directory = root.path().join("traced");
        let test = "logs::start_syncs_the_name_of_a_segment_that_an_ended_process_has_created";
        let created = Operation::Create { path: directory.join(SEGMENT), is_truncated: true };
        let synced = Operation::Sync { path: directory.join("segments"), is_successful: true };
        let calls = record(test, &directory, &[]);
        let mut later = calls.iter().skip_while(|call| call.operation != created);
        assert!(later.any(|call| call.operation == synced), "{calls:.300?}");
    }
}

#[cfg(feature = "rocksdb")]
mod rocks {
    use raft_storage::{RocksLogStore, RocksOptions};

    use super::{IDENTITY, LogWorkload, OpenError, Path, survives_errors, survives_power_failures};

    /// Buffers so small that table files are written.
    fn in_rocksdb(directory: &Path) -> Result<RocksLogStore, OpenError> {
        let options = RocksOptions { write_buffer_bytes: 16 << 10, record_bytes_max: 200 };
        RocksLogStore::open(directory, IDENTITY, options)
    }

    #[test]
    fn log_in_rocksdb_survives_power_failures() {
        let test = "logs::rocks::log_in_rocksdb_survives_power_failures";
        survives_power_failures(test, &LogWorkload::new(in_rocksdb), 150, &[]);
    }

    #[test]
    fn log_in_rocksdb_survives_power_failures_after_a_failed_sync() {
        let test = "logs::rocks::log_in_rocksdb_survives_power_failures_after_a_failed_sync";
        let options = ["-e", "inject=fdatasync:error=EIO:when=20"];
        survives_power_failures(test, &LogWorkload::new(in_rocksdb), 50, &options);
    }

    #[test]
    fn log_in_rocksdb_survives_the_failure_of_any_call() {
        let test = "logs::rocks::log_in_rocksdb_survives_the_failure_of_any_call";
        survives_errors(test, &LogWorkload::new(in_rocksdb), 12);
    }
}
