//! The bytes of records, and records that are damaged or missing.

use raft_core::ports::{LogReset, LogStore, StoreError};
use raft_core::{BrokenMark, Entry, GroupId, Incarnation, LogIndex, Payload, Persist, PersistId};
use raft_storage::MemLogStore;
use raft_storage::shared_log::{SharedLog, change_in};

use super::disk::{Disk, settle, stage_garbage, tiny_slack};
use crate::history::{append, id, voters};

const GROUP: GroupId = GroupId(7);

/// Format and kind, then the fields.
const STATE: &[u8] = &[1, 0, 7, 9, 0, 0, 0, 0, 0, 0, 0, 0];
const COMPACTED: &[u8] = &[1, 2, 7, 3, 5];
const DESTROYED: &[u8] = &[1, 4, 7, 9];
const FILLER: &[u8] = &[1, 5];
const BROKEN: &[u8] = &[1, 4, 2, b'n', b'o'];

/// One voter. The three other collections are empty, and none of the 13 settings is set.
fn membership(voter: u8) -> Vec<u8> {
    [&[1, voter][..], &[0; 16]].concat()
}

/// The entries 6 and 7.
fn last_entries() -> Vec<u8> {
    [&[3, 1, 2, b'h', b'i', 3, 2][..], &membership(2)].concat()
}

fn change_record() -> Vec<u8> {
    let (hard_state, truncate_from, first, empty) = ([1, 3, 0, 0], [1, 5], [1, 5], [3, 0]);
    let reset = [&[1, 2, 4, 4][..], &membership(1), &[0]].concat();
    let head = [&[1, 1, 7][..], &hard_state, &reset, &truncate_from, BROKEN, &first].concat();
    [&head[..], &empty, &last_entries()].concat()
}

fn copied() -> Vec<u8> {
    [&[1, 3, 7, 6][..], &last_entries()].concat()
}

fn later_state() -> Vec<u8> {
    let (hard_state, terms) = ([3, 0, 0], [3, 5, 1, 3, 7]);
    let memberships = [&[2, 4][..], &membership(1), &[7], &membership(2)].concat();
    [&[1, 0, 7, 9][..], &hard_state, &terms, &memberships, BROKEN].concat()
}

fn change() -> Persist {
    let (base, membership) = (id(2, 4), (LogIndex(4), voters(&[1])));
    let entries = vec![
        Entry::empty(id(3, 5)),
        Entry::command(id(3, 6), "hi".into()),
        Entry::membership(id(3, 7), voters(&[2])),
    ];
    Persist {
        id: PersistId(0),
        reset: Some(LogReset { base, membership, keeps_later_entries: false }),
        truncate_from: Some(LogIndex(5)),
        entries: entries.into(),
        broken: Some(BrokenMark { index: LogIndex(4), reason: "no".to_owned() }),
        ..append(3, 1, 0)
    }
}

fn open(records: &[&[u8]]) -> Result<SharedLog, StoreError> {
    let entry =
        |(index, record): (u64, &&[u8])| Entry::command(id(1, index), record.to_vec().into());
    let entries = (1..).zip(records).map(entry).collect();
    let mut store = MemLogStore::new();
    store.persist(&[Persist { entries, ..append(1, 1, 0) }])?;
    SharedLog::open(Box::new(store), tiny_slack())
}

/// Later releases must read them.
#[test]
fn records_have_their_documented_bytes() {
    let disk = Disk::default();
    let mut log = disk.open();
    log.create(GROUP, Incarnation(9)).unwrap();
    log.persist(GROUP, &change()).unwrap();
    log.compact(GROUP, id(3, 5)).unwrap();
    log.create(GroupId(8), Incarnation(1)).unwrap();
    for _ in 0..3 {
        stage_garbage(&mut log, GroupId(8));
        settle(&mut log);
    }
    log.destroy(GROUP).unwrap();
    settle(&mut log);

    disk.rewind_base(id(0, 0));
    let entries = disk.state().store.entries();
    let bytes = |entry: &Entry| match &entry.payload {
        Payload::Command(record) => record.to_vec(),
        Payload::Empty | Payload::Membership(_) => panic!("{entry:?}"),
    };
    let records: Vec<_> = entries.iter().map(bytes).collect();
    assert_eq!(records[..3], [STATE, &change_record(), COMPACTED]);
    for expected in [&copied(), &later_state(), DESTROYED, FILLER] {
        assert!(records.contains(&expected.to_vec()), "{expected:?}");
    }
    let changes: Vec<_> = entries[..3].iter().map(change_in).collect();
    assert_eq!(changes, [None, Some((GROUP, change())), None]);
}

/// A group must not start with a part of its log.
#[test]
fn damaged_or_missing_records_are_errors() {
    open(&[COMPACTED, &later_state(), &copied()]).unwrap();
    let cases: [(&[&[u8]], &str); 8] = [
        (&[&change_record(), COMPACTED], "the log of group 7 is damaged: no record has its state"),
        (&[COMPACTED, &later_state()], "the log of group 7 is damaged: the records do not have"),
        (
            &[&later_state(), &copied()[..9]],
            "the log of group 7 is damaged: the records do not have",
        ),
        (&[STATE, COMPACTED], "record 2 of the shared log is damaged: group 7"),
        (&[DESTROYED, STATE], "its incarnation is superseded"),
        (&[STATE, &change_record()[..45]], "its entries cannot be decoded"),
        (&[&[1, 6]], "its head"),
        (&[&[2, 5]], "a later release wrote it"),
    ];
    for (records, expected) in cases {
        let error = open(records).unwrap_err();
        assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
}
