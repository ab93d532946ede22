//! Any bytes as the records of a shared log.

use bytes::Bytes;
use raft_core::ports::{LogReset, LogStore, StoreError};
use raft_core::{
    BrokenMark, Entry, GroupId, HardState, Incarnation, LogId, LogIndex, Persist, PersistId,
    Recovered, Term,
};

use super::batch::TERM;
use super::group::Group;
use super::log::SharedLog;
use super::options::SharedLogOptions;
use super::record::{self, Head, change_in};
use crate::mem::MemLogStore;
use crate::samples;

/// Records without a change, enough for a cleaning of all records before them.
const FILLERS: usize = 100;

/// Each record follows its length in one byte. A log that opens has all entries of its groups, also after
/// a cleaning.
pub(crate) fn records(mut bytes: &[u8]) {
    let mut records = Vec::new();
    while let Some((&length, rest)) = bytes.split_first() {
        let record;
        (record, bytes) = rest.split_at(usize::from(length).min(rest.len()));
        records.push(Bytes::copy_from_slice(record));
    }
    records.resize(records.len() + FILLERS, encoded(&Head::Filler, &[]).into());
    let entry = |(index, record)| Entry::command(LogId::new(TERM, LogIndex(index)), record);
    let change = append(TERM, (1..).zip(records).map(entry).collect());
    change.entries.iter().for_each(|record| drop(change_in(record)));
    let mut store = MemLogStore::new();
    store.persist(&[change]).expect("the records are contiguous");

    let Ok(mut log) = open(&store) else { return };
    let before = contents(&log);
    log.clean().expect("records that were recovered can be cleaned");
    while log.has_staged() {
        log.sync().and_then(|()| log.clean()).expect("records that were recovered can be cleaned");
    }
    assert_eq!(contents(&log), before);
    assert_eq!(contents(&open(&store).expect("a cleaned log opens")), before);
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let (group, entries) = (GroupId(7), samples::entries(5));
    let state = |incarnation| Head::State { group, state: Group::new(incarnation).state().into() };
    let base = LogId::new(Term(2), LogIndex(4));
    let membership = (base.index, samples::membership());
    let change = Persist {
        reset: Some(LogReset { base, membership, keeps_later_entries: false }),
        broken: Some(BrokenMark { index: base.index, reason: "no".to_owned() }),
        ..append(Term(3), entries.clone())
    };
    let replacement = Persist {
        truncate_from: Some(entries[3].index()),
        ..append(Term(3), entries[3..].to_vec())
    };
    let mut cleaned = Group::new(Incarnation(1));
    cleaned.persist(&change).expect("the change is valid");
    let records = [
        encoded(&state(Incarnation(1)), &[]),
        encoded(&Head::of_change(group, &change), &change.entries),
        encoded(&Head::Copied { group, first: entries[1].index() }, &entries[1..3]),
        encoded(&Head::State { group, state: cleaned.state().into() }, &[]),
        encoded(&Head::of_change(group, &replacement), &replacement.entries),
        encoded(&Head::Compacted { group, up_to: entries[0].id }, &[]),
        encoded(&Head::Destroyed { group, incarnation: Incarnation(1) }, &[]),
        encoded(&state(Incarnation(2)), &[]),
    ];
    let framed = records.map(|record| {
        [&[u8::try_from(record.len()).expect("a sample is short")], &record[..]].concat()
    });
    (2..=framed.len()).map(|count| framed[..count].concat()).collect()
}

fn open(store: &MemLogStore) -> Result<SharedLog, StoreError> {
    SharedLog::open(Box::new(store.restarted()), SharedLogOptions { slack_bytes: 0 })
}

fn contents(log: &SharedLog) -> Vec<(GroupId, Recovered, Vec<Entry>)> {
    let of_group = |(group, _)| {
        let recovered = log.recovered(group).expect("the group exists");
        let (base, last) = (recovered.base.index, recovered.terms.last().index);
        let entries = log.reader(group).read(base.next(), last, u64::MAX).expect("they are there");
        assert_eq!(entries.len() as u64, last.distance_from(base));
        (group, recovered, entries)
    };
    log.groups().map(of_group).collect()
}

fn append(term: Term, entries: Vec<Entry>) -> Persist {
    Persist {
        id: PersistId(0),
        hard_state: Some(HardState { term, ..HardState::default() }),
        reset: None,
        truncate_from: None,
        entries: entries.into(),
        broken: None,
    }
}

fn encoded(head: &Head<'_>, entries: &[Entry]) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::encode(&mut bytes, head, entries);
    bytes
}
