//! The bytes of a record.
//!
//! ```text
//! record = format: u8, head, entry *
//! entry  = term, payload head, the bytes of a command
//! ```
//! Heads and terms are in postcard form. The store that holds the records has the checksums.

use std::borrow::Cow;

use bytes::Bytes;
use raft_core::ports::{LogReset, StoreError};
use raft_core::{
    BrokenMark, Entry, GroupId, HardState, Incarnation, LogId, LogIndex, Membership, Payload,
    Persist, PersistId, Term,
};
use serde::{Deserialize, Serialize};

use crate::error::DAMAGE_ADVICE;
use crate::summary::LogSummary;

/// The format of the records that this release writes, and the only one that it reads.
const FORMAT: u8 = 1;
/// About what a store adds to each record.
const OVERHEAD_BYTES: u64 = 24;

/// A decoded record.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) place: RecordPlace,
    pub(super) head: Head<'static>,
    /// Contiguous. Their commands share the bytes of the record.
    pub(super) entries: Vec<Entry>,
}

/// Where a record is in the store, and about how much space it takes there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct RecordPlace {
    pub(super) index: LogIndex,
    pub(super) bytes: u64,
}

/// A record without its entries. The order of the variants and of their fields is part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Head<'a> {
    /// Everything of a group but its entries. It replaces what earlier records state of that.
    State { group: GroupId, state: Box<State> },
    /// A persist. Its entries follow, from `first` on.
    Change { group: GroupId, change: ChangeHead<'a>, first: Option<LogIndex> },
    /// A compaction.
    Compacted { group: GroupId, up_to: LogId },
    /// Entries of older records follow, from `first` on.
    Copied { group: GroupId, first: LogIndex },
    /// A tombstone.
    Destroyed { group: GroupId, incarnation: Incarnation },
    /// No change. It causes a write, with which a store frees compacted files.
    Filler,
    /// A record of this group is lost, and so is all that the records before this one state of the group.
    Lost { group: GroupId, incarnation: Option<Incarnation> },
}

/// Everything of a group but its entries.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) incarnation: Incarnation,
    pub(super) hard_state: HardState,
    pub(super) summary: LogSummary,
    pub(super) broken: Option<BrokenMark>,
}

/// The first fields of each variant of [`Head`], in the same order.
#[derive(Debug, Deserialize)]
enum HeadPrefix {
    State(GroupId, Incarnation),
    Change(GroupId),
    Compacted(GroupId),
    Copied(GroupId),
    Destroyed(GroupId, Incarnation),
    Filler,
    Lost(GroupId, Option<Incarnation>),
}

/// A persist without its id and its entries.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ChangeHead<'a> {
    hard_state: Option<HardState>,
    reset: Option<Box<ResetHead<'a>>>,
    truncate_from: Option<LogIndex>,
    broken: Option<Cow<'a, BrokenMark>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct ResetHead<'a> {
    base: LogId,
    membership: Cow<'a, (LogIndex, Membership)>,
    keeps_later_entries: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum PayloadHead<'a> {
    Empty,
    Command { bytes: u64 },
    Membership(Cow<'a, Membership>),
}

/// The group and the persist (with id 0) in a record that [`SharedLog::persist`](super::SharedLog::persist)
/// has staged; `None` for all other entries. For simulations and tools.
#[must_use]
pub fn change_in(record: &Entry) -> Option<(GroupId, Persist)> {
    let Record { head, entries, .. } = Record::decode(record).ok()?;
    let Head::Change { group, change, .. } = head else { return None };
    Some((group, change.into_persist(entries)))
}

/// Appends the short record that replaces this record if it is damaged. `None` if these bytes are no record.
#[cfg_attr(not(unix), expect(dead_code, reason = "only the log in files has substitutes"))]
pub(crate) fn push_substitute(bytes: &mut Vec<u8>, record: &[u8]) -> Option<()> {
    let head = match postcard::from_bytes(record.strip_prefix(&[FORMAT])?).ok()? {
        HeadPrefix::State(group, incarnation) => {
            Head::Lost { group, incarnation: Some(incarnation) }
        }
        HeadPrefix::Change(group) | HeadPrefix::Compacted(group) | HeadPrefix::Copied(group) => {
            Head::Lost { group, incarnation: None }
        }
        HeadPrefix::Destroyed(group, incarnation) => Head::Destroyed { group, incarnation },
        HeadPrefix::Filler => Head::Filler,
        HeadPrefix::Lost(group, incarnation) => Head::Lost { group, incarnation },
    };
    encode(bytes, &head, &[]);
    Some(())
}

/// Counts the entries of a group that a record contains, up to `count_max`. `None` if this is no record.
#[cfg_attr(not(unix), expect(dead_code, reason = "only the log in files counts them"))]
pub(crate) fn entries_in(record: &Entry, count_max: u64) -> Option<u64> {
    let Payload::Command(bytes) = &record.payload else { return None };
    let (_, mut rest) =
        postcard::take_from_bytes::<Head<'_>>(bytes.strip_prefix(&[FORMAT])?).ok()?;
    let mut count = 0;
    while !rest.is_empty() && count < count_max {
        take_entry(&mut rest)?;
        count += 1;
    }
    Some(count)
}

impl Record {
    /// Decodes an entry of the store.
    pub(super) fn decode(record: &Entry) -> Result<Self, StoreError> {
        let index = record.index();
        let Payload::Command(bytes) = &record.payload else {
            return Err(damaged(index, "it is no command, so this is not the log of a host"));
        };
        let Some((&FORMAT, rest)) = bytes.split_first() else {
            let detail = format!(
                "it does not begin with format {FORMAT}: this is not the log of a host, or a later \
                 release wrote it"
            );
            return Err(damaged(index, &detail));
        };
        let (head, rest) = postcard::take_from_bytes::<Head<'static>>(rest)
            .map_err(|error| damaged(index, &format!("its head: {error}")))?;
        let entries = decode_entries(head.first(), bytes, rest)
            .ok_or_else(|| damaged(index, "its entries cannot be decoded"))?;
        Ok(Self { place: RecordPlace::new(index, bytes.len()), head, entries })
    }
}

impl RecordPlace {
    pub(super) const fn new(index: LogIndex, encoded_bytes: usize) -> Self {
        Self { index, bytes: encoded_bytes as u64 + OVERHEAD_BYTES }
    }
}

impl<'a> Head<'a> {
    /// The head of the record of a persist.
    pub(super) fn of_change(group: GroupId, change: &'a Persist) -> Self {
        let Persist { id: _, hard_state, reset, truncate_from, entries, broken } = change;
        let reset = reset.as_ref().map(|reset| {
            let LogReset { base, ref membership, keeps_later_entries } = *reset;
            Box::new(ResetHead { base, membership: Cow::Borrowed(membership), keeps_later_entries })
        });
        let change = ChangeHead {
            hard_state: *hard_state,
            reset,
            truncate_from: *truncate_from,
            broken: broken.as_ref().map(Cow::Borrowed),
        };
        Self::Change { group, change, first: entries.first().map(Entry::index) }
    }

    /// The group that the record concerns.
    pub(super) const fn group(&self) -> Option<GroupId> {
        match self {
            Self::State { group, .. }
            | Self::Change { group, .. }
            | Self::Compacted { group, .. }
            | Self::Copied { group, .. }
            | Self::Lost { group, .. }
            | Self::Destroyed { group, .. } => Some(*group),
            Self::Filler => None,
        }
    }

    /// The index of the first entry that follows; `None` if none does.
    const fn first(&self) -> Option<LogIndex> {
        match self {
            Self::Change { first, .. } => *first,
            Self::Copied { first, .. } => Some(*first),
            Self::State { .. }
            | Self::Compacted { .. }
            | Self::Destroyed { .. }
            | Self::Lost { .. }
            | Self::Filler => None,
        }
    }
}

impl ChangeHead<'_> {
    /// The persist with these entries, and id 0.
    pub(super) fn into_persist(self, entries: Vec<Entry>) -> Persist {
        let Self { hard_state, reset, truncate_from, broken } = self;
        let reset = reset.map(|reset| LogReset {
            base: reset.base,
            membership: reset.membership.into_owned(),
            keeps_later_entries: reset.keeps_later_entries,
        });
        let broken = broken.map(Cow::into_owned);
        let entries = entries.into();
        Persist { id: PersistId(0), hard_state, reset, truncate_from, entries, broken }
    }
}

/// Appends a record. The entries are contiguous from the index in the head.
pub(super) fn encode(bytes: &mut Vec<u8>, head: &Head<'_>, entries: &[Entry]) {
    bytes.push(FORMAT);
    serialize(bytes, head);
    for entry in entries {
        let (payload, command) = match &entry.payload {
            Payload::Empty => (PayloadHead::Empty, &[][..]),
            Payload::Command(command) => {
                (PayloadHead::Command { bytes: command.len() as u64 }, &command[..])
            }
            Payload::Membership(membership) => {
                (PayloadHead::Membership(Cow::Borrowed(membership)), &[][..])
            }
        };
        serialize(bytes, &(entry.term(), payload));
        bytes.extend_from_slice(command);
    }
}

/// Appends a value in postcard form.
pub(super) fn serialize(bytes: &mut Vec<u8>, value: &impl Serialize) {
    *bytes = postcard::to_extend(value, std::mem::take(bytes))
        .expect("the parts of a record always serialize into a growing buffer");
}

/// Decodes `rest`, the end of `record`. There are entries if and only if there is a first index.
fn decode_entries(first: Option<LogIndex>, record: &Bytes, mut rest: &[u8]) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let index = LogIndex(first?.get().checked_add(entries.len() as u64)?);
        let (term, head, command) = take_entry(&mut rest)?;
        let id = LogId::new(term, index);
        entries.push(match head {
            PayloadHead::Empty => Entry::empty(id),
            PayloadHead::Command { .. } => Entry::command(id, record.slice_ref(command)),
            PayloadHead::Membership(membership) => Entry::membership(id, membership.into_owned()),
        });
    }
    (first.is_none() == entries.is_empty()).then_some(entries)
}

/// Removes the first entry from `rest`. The bytes are those of its command, if it has one.
fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<(Term, PayloadHead<'static>, &'a [u8])> {
    let (term, head);
    ((term, head), *rest) = postcard::take_from_bytes::<(Term, PayloadHead<'_>)>(rest).ok()?;
    let bytes = match head {
        PayloadHead::Command { bytes } => usize::try_from(bytes).ok()?,
        PayloadHead::Empty | PayloadHead::Membership(_) => 0,
    };
    Some((term, head, rest.split_off(..bytes)?))
}

/// An error for a record that is not what was written.
pub(super) fn damaged(index: LogIndex, detail: &str) -> StoreError {
    StoreError::Corrupt {
        what: format!("record {index} of the shared log"),
        detail: format!("{detail}; {DAMAGE_ADVICE}"),
    }
}
