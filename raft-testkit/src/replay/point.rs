//! The state of the recorded nodes and of their hosts at one point.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{LogStore, StoreError};
use raft_core::{
    Body, Effect, Entry, FetchEntries, HardState, Input, LogId, LogIndex, LogReset, Message, Node,
    NodeId, Persist, PersistId, RequestId, SnapshotStage, Timestamp,
};
use raft_storage::MemLogStore;

use super::error::ReplayError;
use super::recorded_cluster::Replay;
use super::repeat::{Ending, Repeated, repeat};
use super::track::{MILLISECOND, Track};
use super::track_builder::sent_message;
use crate::sim_node::ApplyWork;

/// The writes, reads and commands that a host began before a recording have ended after this time, unless it is stalled.
const SETTLING_TIME: u64 = 500 * MILLISECOND;
/// The most entries of a log that is continued.
const ENTRIES_MAX: u64 = 10_000_000;

/// Where a cluster continues a recording.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Point {
    /// Just before the first node campaigns in the election of this term.
    BeforeElection(u64),
    /// Before all steps of this time since the start of the recording, as the records of its traces have it.
    At(Duration),
}

/// A node, and the work that its host has not completed.
#[derive(Debug)]
pub(crate) struct NodeAtPoint {
    pub(crate) core: Node,
    /// What its clock shows.
    pub(crate) now: Timestamp,
    /// Whether its process has ended before the point.
    pub(crate) has_stopped: bool,
    /// What is durable. Entries from before the recording have empty commands.
    pub(crate) store: MemLogStore,
    pub(crate) persists: VecDeque<Persist>,
    pub(crate) last_persisted: PersistId,
    pub(crate) fetches: Vec<FetchEntries>,
    pub(crate) applies: VecDeque<ApplyWork>,
    pub(crate) awaits_snapshot: bool,
    /// The receiver and the last entry of each snapshot that it sends.
    pub(crate) transfers: BTreeMap<NodeId, LogId>,
    /// What it has sent, and what arrives after the point.
    pub(crate) in_flight: Vec<Message>,
    pub(crate) last_request: RequestId,
    /// The messages that it has sent so far.
    sent: usize,
    /// Whether a write from before the recording is in progress, and no later one that would report it.
    has_unknown_write: bool,
}

impl Replay {
    /// The time of a point, and every member with its state if it is recorded then.
    pub(crate) fn at(
        &self,
        point: Point,
    ) -> Result<(Timestamp, BTreeMap<NodeId, Option<NodeAtPoint>>), ReplayError> {
        let time = match point {
            Point::BeforeElection(term) => self.election(term)?.began,
            Point::At(time) => self.within(time)?,
        };
        let mut nodes = BTreeMap::new();
        for node in self.nodes() {
            let begun = self.tracks.iter().filter(|it| it.node == node && it.began() <= time);
            let last = begun.clone().max_by_key(|it| it.began());
            if last.is_some_and(|last| begun.filter(|it| it.end() >= last.began()).count() > 1) {
                let reason = "its clock leaves open which of its processes ran then".to_owned();
                return Err(ReplayError::Unsuitable { node, reason });
            }
            let track = last.filter(|it| it.covers(time) || self.is_still_down(it, time));
            nodes.insert(node, track.map(|track| self.node_at(track, time)).transpose()?);
        }
        Ok((Timestamp(time), nodes))
    }

    /// Whether a process has stopped before a time, and nothing shows that its node has run again until then.
    fn is_still_down(&self, track: &Track, time: u64) -> bool {
        let since = track.end().saturating_add(SETTLING_TIME);
        let has_heard = |other: &Track| {
            let arrivals = &other.received[other.passed(&other.received, since..time)];
            arrivals.iter().any(|it| it.peer == track.node && it.other.is_none())
        };
        let later = self.tracks.iter().filter(|it| it.node == track.node && it.began() > time);
        let next = later.min_by_key(|it| it.began());
        track.stop().is_some()
            && !self.tracks.iter().any(has_heard)
            && next.is_none_or(|it| it.part.is_first)
    }

    fn node_at(&self, track: &Track, time: u64) -> Result<NodeAtPoint, ReplayError> {
        let (node, earliest) = (track.node, track.began().saturating_add(SETTLING_TIME));
        if !track.part.is_first && time < earliest {
            return Err(ReplayError::TooEarly { node, earliest: Duration::from_nanos(earliest) });
        }
        let last = track.steps_before(time).saturating_sub(1);
        let arrives_later = |sent: usize| {
            let arrival = track.sent[sent]
                .other()
                .map(|(to, at)| self.tracks[to].time(self.tracks[to].received[at].step));
            arrival.is_some_and(|arrival| arrival >= time)
        };
        let mut state: Result<Option<NodeAtPoint>, StoreError> = Ok(None);
        let ending = repeat(&track.part, |repeated| {
            let followed = match &mut state {
                Ok(Some(state)) => state.follow(repeated, arrives_later),
                Ok(None) | Err(_) => NodeAtPoint::of(repeated.node, track.part.is_first)
                    .map(|first| state = Ok(Some(first))),
            };
            match (followed, &mut state) {
                (Err(error), _) => state = Err(error),
                (Ok(()), Ok(Some(state))) if repeated.step == last => {
                    state.core.clone_from(repeated.node)
                }
                (Ok(()), _) => return ControlFlow::Continue(()),
            }
            ControlFlow::Break(())
        });
        let unsuitable = |reason: String| ReplayError::Unsuitable { node, reason };
        let state = state.map_err(|error| unsuitable(error.to_string()))?;
        let state = match (state, ending) {
            (Some(state), Ending::Complete) if state.has_unknown_write => {
                return Err(unsuitable(
                    "its disk is still busy with a write from before its recording".to_owned(),
                ));
            }
            (Some(state), Ending::Complete) => state,
            (_, Ending::Differs(how) | Ending::Fails(how) | Ending::Assertion(how)) => {
                return Err(unsuitable(how));
            }
            (None, Ending::Complete) => {
                return Err(unsuitable("its recording is empty".to_owned()));
            }
        };
        let step = track.steps[last];
        let now = Timestamp(step.local.saturating_add(time.saturating_sub(step.time)));
        Ok(NodeAtPoint { now, has_stopped: !track.covers(time), ..state })
    }
}

impl NodeAtPoint {
    /// At a checkpoint. All of its log counts as durable. The work on snapshots, which may take long, follows from its state.
    fn of(core: &Node, is_new: bool) -> Result<Self, StoreError> {
        let progress = core.status().progress;
        let snapshots = || progress.iter().filter_map(|(&node, it)| Some((node, it.snapshot?)));
        let sending = snapshots().filter(|(_, it)| it.stage == SnapshotStage::Sending);
        let is_restoring = core.applied_index() < core.log_base().index && !is_new;
        Ok(Self {
            core: core.clone(),
            now: Timestamp(0),
            has_stopped: false,
            store: store_of(core)?,
            persists: VecDeque::new(),
            last_persisted: PersistId(0),
            fetches: Vec::new(),
            applies: is_restoring
                .then(|| ApplyWork::Restore(core.log_base()))
                .into_iter()
                .collect(),
            awaits_snapshot: snapshots().any(|(_, it)| it.stage == SnapshotStage::Waiting),
            transfers: sending.filter_map(|(node, it)| Some((node, it.last?))).collect(),
            in_flight: Vec::new(),
            last_request: RequestId(0),
            sent: 0,
            has_unknown_write: core.persisted_index() < core.last_log().index && !is_restoring,
        })
    }

    fn follow(
        &mut self,
        repeated: Repeated<'_>,
        arrives_later: impl Fn(usize) -> bool,
    ) -> Result<(), StoreError> {
        repeated.input().map_or(Ok(()), |input| self.on_input(input))?;
        for effect in repeated.effects {
            self.sent += usize::from(sent_message(effect).is_some());
            match effect {
                Effect::Send(message) | Effect::SendUrgent(message) => {
                    self.in_flight.extend(arrives_later(self.sent - 1).then(|| message.clone()));
                }
                Effect::SendSnapshot(message) => {
                    if let Body::InstallSnapshot(install) = message.body() {
                        self.transfers.insert(message.to, install.last);
                    }
                }
                Effect::Persist(persist) => {
                    self.has_unknown_write = false;
                    self.persists.push_back(persist.clone());
                }
                Effect::FetchEntries(fetch) => self.fetches.push(*fetch),
                Effect::Apply(batch) => self.applies.push_back(ApplyWork::Apply(batch.clone())),
                Effect::RestoreSnapshot(last) => {
                    self.applies
                        .retain(|work| !matches!(work, ApplyWork::Restore(known) if known == last));
                    self.applies.push_back(ApplyWork::Restore(*last));
                }
                Effect::Compact(up_to) if up_to.index <= self.store.last().index => {
                    self.store.compact(*up_to)?
                }
                Effect::TakeSnapshot => self.awaits_snapshot = true,
                Effect::Compact(_) | Effect::Respond(_) | Effect::Event(_) | Effect::Halt(_) => {}
            }
        }
        Ok(())
    }

    fn on_input(&mut self, input: &Input) -> Result<(), StoreError> {
        let mut request = None;
        match input {
            Input::Persisted(id) => {
                let count = self.persists.partition_point(|persist| persist.id <= *id);
                self.store.persist(&self.persists.drain(..count).collect::<Vec<_>>())?;
                self.has_unknown_write = false;
                self.last_persisted = self.last_persisted.max(*id);
            }
            Input::EntriesFetched(fetched) => self.fetches.retain(|fetch| fetch.id != fetched.id),
            Input::Applied(index) => self.applies.retain(|work| match work {
                ApplyWork::Apply(batch) => {
                    batch.entries().last().is_some_and(|it| it.index() > *index)
                }
                ApplyWork::Restore(last) => last.index > *index,
            }),
            Input::ApplyFailed(_) => {
                let restore =
                    self.applies.iter().position(|it| matches!(it, ApplyWork::Restore(_)));
                self.applies.drain(..restore.unwrap_or(self.applies.len()));
            }
            Input::SnapshotTaken(_) => self.awaits_snapshot = false,
            Input::SnapshotSent(sent) => drop(self.transfers.remove(&sent.to)),
            Input::Propose(proposals) => request = proposals.iter().map(|it| it.id).max(),
            Input::Read { requests, .. } => request = requests.iter().copied().max(),
            Input::ChangeMembership(change) => request = Some(change.id),
            Input::TransferLeadership { id, .. } => request = Some(*id),
            Input::Tick
            | Input::Message(_)
            | Input::AcceptForwarded(_)
            | Input::Campaign
            | Input::StepDown
            | Input::DurablyApplied(_)
            | Input::Compact
            | Input::PeerUnreachable(_) => {}
        }
        self.last_request = self.last_request.max(request.unwrap_or_default());
        Ok(())
    }
}

/// A store with the log that a node has in its memory.
fn store_of(core: &Node) -> Result<MemLogStore, StoreError> {
    let (base, last, mut store) = (core.log_base(), core.last_log(), MemLogStore::new());
    if last.index.distance_from(base.index) > ENTRIES_MAX {
        return Err(StoreError::Invalid(format!("its log has more than {ENTRIES_MAX} entries")));
    }
    let entry = |index: LogIndex| {
        let id = LogId::new(core.term_at(index).unwrap_or_default(), index);
        match core.membership_at(index).filter(|(version, _)| *version == index) {
            Some((_, membership)) => Entry::membership(id, membership.clone()),
            None => Entry::command(id, Bytes::new()),
        }
    };
    let reset = core.membership_at(base.index).map(|(version, membership)| LogReset {
        base,
        membership: (version, membership.clone()),
        keeps_later_entries: false,
    });
    let hard_state =
        Some(HardState { term: core.term(), voted_for: core.voted_for(), commit: base.index });
    let entries = (base.index.get() + 1..=last.index.get()).map(LogIndex).map(entry).collect();
    store.persist(&[Persist {
        id: PersistId(0),
        hard_state,
        reset,
        truncate_from: None,
        entries,
        broken: None,
    }])?;
    Ok(store)
}
