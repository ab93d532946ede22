//! One fault or action, and the time that it lasted.

use std::ops::Range;

use raft_core::NodeId;

use crate::replay::track::Place;

#[derive(Debug)]
pub(in crate::replay) struct Finding {
    pub(in crate::replay) topic: Topic,
    pub(in crate::replay) node: NodeId,
    /// Ends at `u64::MAX` if its end is not recorded.
    pub(in crate::replay) times: Range<u64>,
    /// The start of its clause. It has no measurements, so a fault that recurs has the same title.
    pub(in crate::replay) title: String,
    /// The rest of its clause.
    details: String,
    pub(in crate::replay) evidence: Place,
    pub(in crate::replay) urgency: Urgency,
    /// Whether it may have begun at any of its times.
    pub(in crate::replay) is_start_unknown: bool,
}

/// What a finding is about. An id is the node at the other end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::replay) enum Topic {
    /// The node had no process.
    Absence,
    Pause,
    Disk,
    /// The node's disk was below its reserve.
    LowSpace,
    /// The node changed the voters, as the leader.
    Voters,
    Refusal(NodeId),
    FailedLink(NodeId),
    PoorLink(NodeId),
    /// The node was silent for an unknown reason.
    Unknown,
    Other,
}

/// What counts before the kind when the main incident is chosen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::replay) enum Urgency {
    /// The first election or the final shutdown of a cluster, or a change between releases.
    Routine,
    /// What an operator has requested.
    Intended,
    Usual,
    /// A defect, a failure, or a cluster that has no service at the end.
    High,
}

impl Finding {
    pub(super) const fn new(
        topic: Topic,
        node: NodeId,
        times: Range<u64>,
        evidence: Place,
        title: String,
    ) -> Self {
        Self {
            topic,
            node,
            times,
            title,
            details: String::new(),
            evidence,
            urgency: Urgency::Usual,
            is_start_unknown: false,
        }
    }

    pub(super) fn with(self, details: String) -> Self {
        Self { details, ..self }
    }

    pub(super) fn with_unknown_start(self) -> Self {
        Self { is_start_unknown: true, ..self }
    }

    pub(super) fn intended(self) -> Self {
        Self { urgency: Urgency::Intended, ..self }
    }

    pub(in crate::replay) fn clause(&self) -> String {
        format!("{}{}", self.title, self.details)
    }

    pub(in crate::replay) const fn overlaps(&self, times: &Range<u64>) -> bool {
        self.times.start <= times.end && times.start <= self.times.end
    }

    pub(in crate::replay) fn is(&self, topic: Topic, node: NodeId) -> bool {
        (self.topic, self.node) == (topic, node)
    }

    /// Whether both are refusals at the same peer, for reasons that differ at most in the node that noted them.
    pub(super) fn is_same_refusal(&self, other: &Self) -> bool {
        let reason = |it: &Self| it.details.replace(&format!("node {} ", it.node), "");
        matches!(self.topic, Topic::Refusal(_))
            && self.topic == other.topic
            && reason(self) == reason(other)
    }

    pub(in crate::replay) fn is_between(
        &self,
        topic: fn(NodeId) -> Topic,
        one: NodeId,
        other: NodeId,
    ) -> bool {
        self.is(topic(one), other) || self.is(topic(other), one)
    }
}
