//! Something unusual in a recording, with its cause in plain words.

use std::ops::Range;
use std::time::Duration;

use raft_core::{NodeId, Term};

use super::findings::{Named, Topic, Urgency};
use super::track::Place;

/// Something unusual in a recording.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Incident {
    /// What it is.
    pub kind: IncidentKind,
    /// The time since the start of the recording.
    pub time: Duration,
    /// What happened, in a few words.
    pub title: String,
    /// What happened and why, in one paragraph.
    pub answer: String,
    /// The time of the first step that belongs to it: for an election, the start of the first campaign.
    pub(super) began: u64,
    /// The end of an outage or a fault, whose `time` is its start.
    pub(super) ended: u64,
    /// The times without service of an outage. Brief progress separates them.
    pub(super) gaps: Vec<Range<u64>>,
    /// The steps that show the cause.
    pub(super) evidence: Vec<Place>,
    /// The faults that the explanation of its cause names.
    pub(super) named: Named,
    pub(super) urgency: Urgency,
}

/// The kinds of incidents. A later one is more serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum IncidentKind {
    /// A time that was asked for ([`Replay::moment`](super::Replay::moment)).
    Moment,
    /// This release acts differently from the other one that wrote the recording. The replay goes on from the next checkpoint.
    OtherRelease,
    /// A node has not run for a while.
    Pause,
    /// A write to a disk has taken a second or longer.
    Stall,
    /// Another fault or an action of an operator, such as a stop, a failed link, a refused connection or a membership change.
    Disturbance,
    /// A node has campaigned, and no other leader was elected.
    Campaign,
    /// The cluster has served no writes for an election timeout, and for at least half a second.
    Outage,
    /// The leader of this term was elected.
    Election(Term),
    /// A node has stopped, because of its disk, its state machine or an assertion.
    Failure,
    /// A rule of Raft is violated.
    Violation,
    /// The replay of a node differs from a recording of this release.
    Difference,
}

impl Incident {
    /// From the first step that belongs to it to its end, since the start of the recording.
    #[must_use]
    pub const fn span(&self) -> Range<Duration> {
        Duration::from_nanos(self.began)..Duration::from_nanos(self.ended)
    }

    /// The times without service of an outage. Brief progress separates them.
    pub fn gaps(&self) -> impl Iterator<Item = Range<Duration>> {
        self.gaps.iter().map(|it| Duration::from_nanos(it.start)..Duration::from_nanos(it.end))
    }

    pub(super) fn new(kind: IncidentKind, time: u64, title: String, answer: String) -> Self {
        Self {
            kind,
            time: Duration::from_nanos(time),
            title,
            answer,
            began: time,
            ended: time,
            gaps: Vec::new(),
            evidence: Vec::new(),
            named: Named::default(),
            urgency: if kind >= IncidentKind::Failure { Urgency::High } else { Urgency::Usual },
        }
    }

    /// The last incident of the highest rank is the main one. Outages and elections are equally serious.
    #[must_use]
    pub const fn rank(&self) -> impl Ord + Copy + use<> {
        let is_election = matches!(self.kind, IncidentKind::Election(_));
        (self.urgency, if is_election { IncidentKind::Outage } else { self.kind })
    }

    pub(super) fn naming(mut self, topic: Topic, node: NodeId) -> Self {
        self.named.add(topic, node);
        self
    }

    pub(super) fn since(self, began: u64, evidence: Vec<Place>) -> Self {
        Self { began: began.min(self.began), evidence, ..self }
    }
}
