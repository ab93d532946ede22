//! Numbers the rows of a replay, and puts one row in place of what happens between two of them.

use std::collections::BTreeMap;
use std::ops::Range;

use raft_core::{LogIndex, NodeId, Timestamp};

use super::rows::{Name, Row};
use super::selection::Selection;
use super::track::{Fate, MILLISECOND, Track, fate};
use super::words::seconds;
use crate::recorder::{NewRecord, Recorder};
use crate::trace::record::{MessageView, NodeState, RecordKind, Role};

/// A shorter time between two rows gets no row.
const FOLDED_TIME_MIN: u64 = 5 * MILLISECOND;

/// Adds the rows to a trace.
pub(super) fn record(
    tracks: &[Track],
    selection: &Selection,
    rows: Vec<Row>,
    recorder: &mut Recorder,
) {
    let times = &selection.times;
    let title =
        format!("From {} to {} of the recording", seconds(times.start), seconds(times.end - 1));
    let kind = RecordKind::Section {
        title,
        description: String::new(),
        uses: Vec::new(),
        tests: Vec::new(),
    };
    recorder.push(
        Timestamp(times.start),
        NewRecord { node: None, kind, cause: None, message: None, state: None },
    );
    let mut numbering = Numbering {
        recorder,
        records: BTreeMap::new(),
        messages: BTreeMap::new(),
        states: BTreeMap::new(),
    };
    let mut previous = times.start;
    for row in rows.into_iter().map(Some).chain([None]) {
        let time = row.as_ref().map_or(times.end - 1, |row| row.time);
        if time.saturating_sub(previous) >= FOLDED_TIME_MIN
            && let Some(node) = numbering.leader_or_any()
        {
            numbering.push(Row::new(previous, node, folded(tracks, previous..time)));
        }
        previous = time;
        row.into_iter().for_each(|row| numbering.push(row));
    }
}

struct Numbering<'a> {
    recorder: &'a mut Recorder,
    records: BTreeMap<Name, u64>,
    messages: BTreeMap<Name, u64>,
    /// The last one of each node.
    states: BTreeMap<NodeId, NodeState>,
}

impl Numbering<'_> {
    fn push(&mut self, row: Row) {
        let Row { time, node, kind, name, cause, message, state } = row;
        self.states.extend(state.map(|state| (node, state)));
        let message = message.map(|(sending, view)| {
            let next = self.messages.len() as u64 + 1;
            MessageView { id: *self.messages.entry(sending).or_insert(next), ..view }
        });
        let (cause, state) =
            (cause.and_then(|it| self.records.get(&it).copied()), self.states.get(&node).cloned());
        let record = self
            .recorder
            .push(Timestamp(time), NewRecord { node: Some(node), kind, cause, message, state });
        self.records.extend(name.map(|name| (name, record)));
    }

    /// The node in whose column a folded row is.
    fn leader_or_any(&self) -> Option<NodeId> {
        self.states
            .iter()
            .max_by_key(|(_, it)| (it.role == Role::Leader, it.term))
            .map(|(&node, _)| node)
    }
}

/// What has happened between two times.
fn folded(tracks: &[Track], times: Range<u64>) -> RecordKind {
    let (mut messages, mut lost, mut unusual) = (0, 0, 0);
    let (mut commit_before, mut commit_after) = (LogIndex::ZERO, LogIndex::ZERO);
    for track in tracks.iter().filter(|it| it.began() < times.end && it.end() > times.start) {
        let between = times.start + 1..times.end;
        let sent = &track.sent[track.passed(&track.sent, between.clone())];
        let received = &track.received[track.passed(&track.received, between.clone())];
        messages += sent.len() + received.iter().filter(|it| it.other.is_none()).count();
        lost += sent.iter().filter(|it| fate(tracks, track, it) == Fate::Lost).count();
        let steps = track.steps_before(between.start)..track.steps_before(between.end);
        unusual += track.steps[steps.clone()].iter().filter(|step| !step.is_steady).count();
        commit_before = commit_before.max(track.steps[steps.start.saturating_sub(1)].commit);
        commit_after = commit_after.max(track.steps[steps.end.saturating_sub(1)].commit);
    }
    RecordKind::Folded {
        nanos: times.end - times.start,
        messages: messages as u64,
        lost: lost as u64,
        committed: commit_after.distance_from(commit_before),
        unusual_steps: unusual as u64,
    }
}
