//! What a replay keeps of one part of a recording: a few bytes for each step and message, and the rare events.
//!
//! Times are nanoseconds on the common axis of all tracks (`timeline`), unless they are named local.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use raft_core::ports::ConnectionFailure;
use raft_core::recording::{Cause, Note, Part};
use raft_core::{LogIndex, Membership, NodeId, RoleCause, Term, TransferFailure};

use super::repeat::Ending;

pub(super) const MILLISECOND: u64 = 1_000_000;

/// A message that takes longer does not show that its link works.
pub(super) const PROMPT_TIME: u64 = 250 * MILLISECOND;
/// A host usually notes the failure of a connection within this time.
pub(super) const NOTE_DELAY: u64 = 200 * MILLISECOND;
/// A connection that keeps failing is noted again within this time.
const NOTE_REPEAT_TIME: u64 = 10_000 * MILLISECOND;
const OUTAGE_TIME_MIN: u64 = 500 * MILLISECOND;
/// A message that has not arrived counts as lost if the recording of its receiver goes on for this long.
const LOSS_TIME: u64 = 250 * MILLISECOND;

/// A step of a track, or a message in one of its lists: the position of the track, and the position in it.
pub(super) type Place = (usize, usize);

/// The steps of one process of a node, without a gap.
#[derive(Debug)]
pub(super) struct Track {
    pub(super) part: Part,
    pub(super) node: NodeId,
    /// There is at least one.
    pub(super) steps: Vec<Step>,
    pub(super) sent: Vec<Passage>,
    pub(super) received: Vec<Passage>,
    /// The position in `received` of the last message from each peer.
    pub(super) last_received: BTreeMap<NodeId, usize>,
    /// Each with its step.
    pub(super) marks: Vec<(usize, Mark)>,
    pub(super) campaigns: Vec<Campaign>,
    pub(super) slow_writes: Vec<SlowWrite>,
    /// The steps, each with its leader, in which a leader heard from a quorum or a follower from its leader, unless entries
    /// waited without any progress for as long as an outage.
    pub(super) proofs: Vec<(usize, NodeId)>,
    /// The steps between which a committed entry waited long for the state machine.
    pub(super) slow_applies: Vec<Range<usize>>,
    /// The steps before which its clock has jumped, and how far.
    pub(super) clock_jumps: Vec<(usize, u64)>,
    /// Each with the step from which it is in force.
    pub(super) memberships: Vec<(usize, Arc<Membership>)>,
    pub(super) first_term: Term,
    pub(super) first_leader: Option<NodeId>,
    /// The term of the leader that it knew at its first step.
    pub(super) first_led_term: Option<Term>,
    /// Of every membership that it has had.
    pub(super) members: BTreeSet<NodeId>,
    pub(super) election_timeout: u64,
    pub(super) ending: Ending,
    /// The rest of a part of another release, from the first checkpoint after a difference. It is the next track.
    pub(super) rest: Option<Part>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) local: u64,
    pub(super) time: u64,
    pub(super) commit: LogIndex,
    /// Whether it is one of those that a healthy cluster makes all the time.
    pub(super) is_steady: bool,
}

/// A message at its sender or at its receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct Passage {
    pub(super) step: usize,
    /// The node at the other end.
    pub(super) peer: NodeId,
    pub(super) fingerprint: u64,
    pub(super) kind: PassageKind,
    /// The same message at the other end.
    pub(super) other: Option<(u32, u32)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PassageKind {
    /// An append or a snapshot.
    OfLeader,
    /// A response to one, or a vote.
    Response,
    VoteRequest,
    /// These are often repeated without a change.
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mark {
    Elected(Term),
    /// The node learns of a leader. `is_change` if it knew one of an earlier term, or has voted in this one.
    Follows {
        leader: NodeId,
        term: Term,
        is_change: bool,
    },
    SteppedDown(RoleCause),
    Transfers {
        is_requested: bool,
    },
    Unreachable(NodeId),
    /// The host reports that it has not run since the previous step.
    Paused,
    /// Its group has slept since the previous step.
    Woken,
    /// This follower does not respond.
    Silent(NodeId),
    TransferFailed(TransferFailure),
    ApplyFailed,
}

/// From the first request for votes until the node has a leader again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Campaign {
    pub(super) step: usize,
    pub(super) cause: RoleCause,
    /// The last leader that the node knew, and its term.
    pub(super) former: Option<(NodeId, Term)>,
    /// The step that ends it, and the leader and term then.
    pub(super) end: Option<(usize, NodeId, Term)>,
}

/// The steps between which the disk made no progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowWrite {
    pub(super) began: usize,
    pub(super) ended: Option<usize>,
}

/// What has become of a message that was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// After this time.
    Arrived(u64),
    Lost,
    /// Its receiver is not recorded at the time when it may have arrived.
    Unknown,
}

impl Passage {
    pub(super) fn other(&self) -> Option<Place> {
        self.other.map(|(track, at)| (track as usize, at as usize))
    }
}

impl Track {
    pub(super) fn time(&self, step: usize) -> u64 {
        self.steps[step].time
    }

    pub(super) fn began(&self) -> u64 {
        self.time(0)
    }

    /// The last time at which all its steps are known.
    pub(super) fn end(&self) -> u64 {
        if self.reaches_label() { self.time_of_label() } else { self.time(self.steps.len() - 1) }
    }

    fn reaches_label(&self) -> bool {
        self.part.reaches_label && !matches!(self.ending, Ending::Differs(_) | Ending::Fails(_))
    }

    /// The other release that wrote it, if it ends where this release acts differently, and how.
    pub(super) fn change(&self) -> Option<(&str, &str)> {
        let Ending::Differs(how) = &self.ending else { return None };
        Some((self.part.other_release.as_ref()?, how))
    }

    pub(super) fn time_of_label(&self) -> u64 {
        let last = self.steps[self.steps.len() - 1];
        last.time.saturating_add(self.part.label.now.0.saturating_sub(last.local))
    }

    /// Why the process has stopped, if it has at the end of this track.
    pub(super) fn stop(&self) -> Option<Cause> {
        Some(self.part.label.cause).filter(|cause| self.reaches_label() && cause.is_stop())
    }

    pub(super) fn covers(&self, time: u64) -> bool {
        (self.began()..=self.end()).contains(&time)
    }

    /// The number of the steps before a time.
    pub(super) fn steps_before(&self, time: u64) -> usize {
        self.steps.partition_point(|step| step.time < time)
    }

    /// The positions of the messages of a list of this track that passed within these times.
    pub(super) fn passed(&self, list: &[Passage], times: Range<u64>) -> Range<usize> {
        let before = |time| list.partition_point(|passage| self.time(passage.step) < time);
        before(times.start)..before(times.end.max(times.start))
    }

    /// The write that the disk is busy with at a time, and for how long it has been.
    pub(super) fn slow_write_at(&self, time: u64) -> Option<(usize, u64)> {
        let mut begun = self.slow_writes.iter().rev().filter(|it| self.time(it.began) <= time);
        let write =
            begun.next().filter(|it| it.ended.is_none_or(|step| self.time(step) >= time))?;
        Some((write.began, time - self.time(write.began)))
    }

    /// The last step up to a time, or else the first one.
    pub(super) fn step_at(&self, time: u64) -> usize {
        self.steps_before(time.saturating_add(1)).saturating_sub(1)
    }

    /// The shortest time without service that is an outage.
    pub(super) fn outage_time(&self) -> u64 {
        self.election_timeout.max(OUTAGE_TIME_MIN)
    }

    pub(super) fn membership_at(&self, time: u64) -> Option<&Membership> {
        let count = self.memberships.partition_point(|it| self.time(it.0) <= time);
        self.memberships.get(count.saturating_sub(1)).map(|it| &*it.1)
    }

    pub(super) fn leads_after(&self, step: usize) -> bool {
        let last = self
            .marks
            .iter()
            .rfind(|it| it.0 <= step && matches!(it.1, Mark::Elected(_) | Mark::SteppedDown(_)));
        last.map_or_else(
            || self.first_leader == Some(self.node),
            |it| matches!(it.1, Mark::Elected(_)),
        )
    }

    pub(super) fn last_arrival(&self, peer: NodeId, before: u64) -> Option<u64> {
        let earlier = &self.received[self.passed(&self.received, 0..before)];
        earlier.iter().rfind(|it| it.peer == peer).map(|it| self.time(it.step))
    }

    pub(super) fn next_arrival(&self, peer: NodeId, since: u64) -> Option<u64> {
        let later = &self.received[self.passed(&self.received, since..u64::MAX)];
        later.iter().find(|it| it.peer == peer).map(|it| self.time(it.step))
    }

    /// The notes of its process up to its end, with their times. Some may be from before its first step; those from before the
    /// axis all have the time zero.
    pub(super) fn notes(&self) -> impl Iterator<Item = (u64, &Note)> {
        let timed = self.part.notes.iter().map(|(local, note)| {
            let step =
                self.steps[self.steps.partition_point(|it| it.local <= local.0).saturating_sub(1)];
            (step.time.saturating_add(local.0).saturating_sub(step.local), note)
        });
        timed
            .filter(|it| self.reaches_label() || it.0 <= self.end())
            .map(|it| (it.0.min(self.end()), it.1))
    }

    /// The time, the peer and the reason of each noted failure of a kind, without those that ended before its first step.
    pub(super) fn connection_failures(
        &self,
        kind: ConnectionFailure,
    ) -> impl Iterator<Item = (u64, NodeId, &str)> {
        self.notes().enumerate().filter_map(move |(at, (time, note))| {
            let Note::Connection { peer, failure, reason } = note else { return None };
            let is_old = self.part.notes[at].0.0 < self.steps[0].local;
            (*failure == kind && (!is_old || self.still_fails(at, *peer, kind))).then_some((
                time,
                *peer,
                reason.as_str(),
            ))
        })
    }

    /// Whether the failure in the note at a position, which is older than the first step, lasts into this track.
    fn still_fails(&self, at: usize, peer: NodeId, kind: ConnectionFailure) -> bool {
        let first = self.steps[0].local;
        let alike = self.part.notes[at..].iter().filter(|it| matches!(it.1, Note::Connection { peer: id, failure, .. } if (id, failure) == (peer, kind)));
        let times: Vec<_> = alike.map(|it| it.0.0).collect();
        let is_member =
            self.membership_at(self.began()).is_none_or(|it| it.size() == 0 || it.contains(peer));
        if !is_member || times.get(1).is_some_and(|&next| next < first) {
            return false;
        }
        let arrival = self.received.iter().find(|it| it.peer == peer);
        if matches!(kind, ConnectionFailure::Stopped | ConnectionFailure::PortClosed) {
            // Two followers exchange no messages, so silence counts only after a request.
            return arrival.is_none() && self.sent.iter().any(|it| it.peer == peer);
        }
        let until = arrival.map_or(u64::MAX, |it| self.steps[it.step].local);
        times.iter().any(|it| (first.saturating_sub(NOTE_REPEAT_TIME)..until).contains(it))
    }

    /// The last words of the transport about a peer within these times, in parentheses after a space.
    pub(super) fn connection_report(&self, peer: NodeId, times: &Range<u64>) -> Option<String> {
        let all = self.connection_failures(ConnectionFailure::Other);
        all.filter(|it| it.1 == peer && times.contains(&it.0))
            .last()
            .map(|it| format!(" ({})", it.2))
    }

    /// Why the host has ended the node's leadership in a step, unless that was requested.
    pub(super) fn gives_way(&self, step: usize) -> Option<&str> {
        let mut notes = self.part.notes.iter().filter(|it| it.0.0 == self.steps[step].local);
        notes.find_map(|it| if let Note::GivesWay(why) = &it.1 { Some(why.as_str()) } else { None })
    }

    /// Why its process has stopped, if that was a failure.
    pub(super) fn failure(&self) -> &str {
        if let Some((_, Note::Failed(why))) = self.part.notes.last() {
            why
        } else {
            "its disk or its state machine failed"
        }
    }

    /// The marks up to a time, the last one first.
    pub(super) fn marks_until(&self, time: u64) -> impl Iterator<Item = (usize, Mark)> {
        let count = self.marks.partition_point(|&(step, _)| self.time(step) <= time);
        self.marks[..count].iter().rev().copied()
    }
}

/// What has become of a message of a sender.
pub(super) fn fate(tracks: &[Track], sender: &Track, sent: &Passage) -> Fate {
    let time = sender.time(sent.step);
    if let Some((receiver, at)) = sent.other() {
        let receiver = &tracks[receiver];
        return Fate::Arrived(receiver.time(receiver.received[at].step).saturating_sub(time));
    }
    let watches = |it: &Track| it.covers(time) && it.covers(time.saturating_add(LOSS_TIME));
    let may_be_queued =
        |it| backlog_since(tracks, sender.node, it).is_some_and(|since| since <= time);
    if tracks.iter().any(|it| it.node == sent.peer && watches(it) && !may_be_queued(it)) {
        Fate::Lost
    } else {
        Fate::Unknown
    }
}

/// The time from which a sender's messages may still be queued, if the link delivered late at the end of the receiver's
/// track. The last message that arrived may have overtaken earlier messages.
fn backlog_since(tracks: &[Track], sender: NodeId, receiver: &Track) -> Option<u64> {
    let last = receiver.received[*receiver.last_received.get(&sender)?];
    let (at, position) = last.other()?;
    let (sent, arrived) =
        (tracks[at].time(tracks[at].sent[position].step), receiver.time(last.step));
    let took = arrived.saturating_sub(sent);
    (took >= PROMPT_TIME && (receiver.end() - arrived) / 2 < took)
        .then(|| sent.saturating_sub(took))
}
