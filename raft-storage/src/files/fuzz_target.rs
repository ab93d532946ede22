//! Any bytes as the only segment of a log.

use std::cell::RefCell;
use std::fs;
use std::sync::Arc;

use raft_core::ports::{LogReader, LogStore};
use raft_core::{
    ClusterId, Entry, GroupId, HardState, Identity, Incarnation, LogId, LogIndex, NodeId, Persist,
    PersistId, Recovered, Term, TermRuns,
};
use tempfile::TempDir;

use super::batch::{self, BatchWriter, Head, Mark};
use super::{FileLogOptions, FileLogStore};
use crate::samples::entries;
use crate::summary::LogSummary;

const OPTIONS: FileLogOptions = FileLogOptions { segment_bytes: 4096, segments_min: 1 };
const IDENTITY: Identity = Identity {
    cluster: ClusterId(0xabc),
    group: GroupId(0),
    node: NodeId(3),
    incarnation: Incarnation(2),
};

/// A log whose segment each input replaces.
struct Log {
    store: FileLogStore,
    directory: TempDir,
}

thread_local! {
    static LOG: RefCell<Option<Log>> = const { RefCell::new(None) };
}

/// A log that is recovered is readable as a whole, accepts the next entry, and has it after a restart.
pub(crate) fn segment(bytes: &[u8]) {
    LOG.with_borrow_mut(|log| {
        let log = log.get_or_insert_with(Log::new);
        let mut sealed = bytes.to_vec();
        batch::seal(log.store.shared.mark, &mut sealed);
        log.read(bytes);
        log.read(&sealed);
    });
}

impl Log {
    fn new() -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let store = FileLogStore::open(directory.path(), IDENTITY, OPTIONS).expect("a new log");
        Self { store, directory }
    }

    fn read(&mut self, segment: &[u8]) {
        let segments = self.directory.path().join("segments");
        fs::remove_dir_all(&segments).expect("removes the earlier segments");
        fs::create_dir(&segments).expect("creates the directory");
        fs::write(segments.join("00000000"), segment).expect("writes the segment");
        let Ok(recovered) = self.store.recover() else { return };
        let Ok(entries) = self.entries(&recovered) else { return };
        let last = recovered.terms.last();
        assert_eq!(entries.last().map_or(recovered.base, |entry| entry.id), last);
        let next = Entry::empty(LogId::new(last.term, last.index.next()));
        if next.id.index == last.index {
            return; // no index follows
        }
        let change = Persist {
            id: PersistId(1),
            hard_state: None,
            reset: None,
            truncate_from: None,
            entries: vec![next.clone()].into(),
            broken: None,
        };
        self.store.persist(&[change]).expect("a recovered log accepts the next entry");
        let again = self.store.recover().expect("a log that was written is recovered");
        assert_eq!(again.terms.last(), next.id);
        assert_eq!(again.hard_state, recovered.hard_state);
        assert_eq!(again.memberships, recovered.memberships);
        let entries_again = self.entries(&again).expect("a log that was written is read");
        assert_eq!(entries_again, [entries, vec![next]].concat());
    }

    fn entries(&self, recovered: &Recovered) -> Result<Vec<Entry>, raft_core::ports::StoreError> {
        let mut reader = super::read::FileLogReader { shared: Arc::clone(&self.store.shared) };
        reader.read(recovered.base.index.next(), LogIndex(u64::MAX), u64::MAX)
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let entries = entries(1);
    let beginning = Head::Beginning {
        summary: LogSummary::of(&TermRuns::default(), &[]),
        hard_state: HardState::default(),
        broken: None,
    };
    let change = |first: &Entry, truncate_from| Head::Change {
        base: None,
        truncate_from,
        hard_state: Some(HardState { term: Term(3), voted_for: None, commit: LogIndex(1) }),
        broken: None,
        is_fixed: false,
        first: first.index(),
    };
    let mut writer = BatchWriter::default();
    let mut segment = |first_sequence: u64, changes: &[(Head, &[Entry])]| {
        let mut bytes = Vec::new();
        for ((head, entries), sequence) in changes.iter().zip(first_sequence..) {
            let batch = writer.encode(Mark(0), sequence, head, entries.iter());
            bytes.extend(batch.expect("a short batch").parts().flatten());
        }
        bytes
    };
    vec![
        segment(1, &[(beginning.clone(), &[])]),
        // No batch can follow it.
        segment(u64::MAX - 1, &[(beginning.clone(), &[])]),
        // The log loses its entries without a change that removes them.
        segment(
            1,
            &[
                (beginning.clone(), &[]),
                (change(&entries[0], None), &entries),
                (beginning.clone(), &[]),
            ],
        ),
        segment(
            1,
            &[
                (beginning, &[]),
                (change(&entries[0], None), &entries),
                (change(&entries[2], Some(LogIndex(3))), &entries[2..]),
            ],
        ),
    ]
}
