//! What one stopped node holds, in a form that other nodes read.

use serde::{Deserialize, Serialize};

use super::tail::LogTail;
use crate::history::HistoryId;

/// How much later the term of a recovered cluster is than every known one. Members that are believed to
/// be lost may run and elect leaders in the next terms: no entry of theirs may have the index and the
/// term of one of the recovered cluster.
pub(super) const TERMS_SKIPPED: u64 = 1_000_000;

/// What the data of one node holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Report {
    /// [`Report::FORMAT`].
    pub format: u32,
    /// 32 hexadecimal digits.
    pub cluster: String,
    /// The id of the node.
    pub node: u64,
    /// Its incarnation.
    pub incarnation: u64,
    /// How often the cluster was recovered, as far as this node knows.
    pub epoch: u64,
    /// Its term.
    pub term: u64,
    /// Its vote in that term.
    pub voted_for: Option<u64>,
    /// The index of the first entry of its log.
    pub first_index: u64,
    /// The index of the last entry.
    pub last_index: u64,
    /// The term of the last entry.
    pub last_term: u64,
    /// Up to here the node knew entries to be committed. More may be.
    pub commit_index: u64,
    /// The last entry in the state machine.
    pub applied_index: u64,
    /// The last entries of the snapshots.
    pub snapshots: Vec<u64>,
    /// The index of the membership in force.
    pub membership_version: u64,
    /// The voters of that membership.
    pub voters: Vec<u64>,
    /// Its outgoing voters.
    pub outgoing: Vec<u64>,
    /// Its learners.
    pub learners: Vec<u64>,
    /// Why the log is marked broken, if it is.
    pub broken: Option<String>,
    /// The member by whose recovery this node knows that it was [left behind](crate::LeftBehind). It is not in the serialized
    /// form.
    #[serde(skip)]
    pub left_behind_by: Option<u64>,
    /// The recovery that was begun here and after which the node has not taken part in a cluster yet. It is not in the
    /// serialized form: pass it on beside that.
    #[serde(skip)]
    pub pending: Option<PendingRecovery>,
    /// Whether the node was recovered here and has taken part in the recovered cluster since. It is not in the serialized
    /// form either.
    #[serde(skip)]
    pub is_in_operation: bool,
    /// The identity of its history, and those from before its last recoveries. They are not in the serialized form either.
    #[serde(skip)]
    pub histories: Vec<HistoryId>,
    /// The end of its log. It is not in the serialized form either.
    #[serde(skip)]
    pub tail: LogTail,
}

/// A recovery whose cluster has not appended to the log of a survivor yet. It may be repeated: its result is the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingRecovery {
    /// The epoch of the cluster that lost its quorum.
    pub epoch_before: u64,
    /// Whether the log ends in a membership that the recovery has appended.
    pub has_membership: bool,
}

impl Report {
    /// The format of the serialized form.
    pub const FORMAT: u32 = 1;

    /// The epoch of the last cluster that this node took part in.
    pub(super) fn epoch_in_operation(&self) -> u64 {
        self.pending.map_or(self.epoch, |pending| pending.epoch_before)
    }

    /// Whether an earlier attempt of the pending recovery has appended to the log.
    pub(super) fn has_appended(&self) -> bool {
        self.pending.is_some_and(|pending| pending.has_membership)
    }

    /// The last entry, by which logs are compared (Raft §5.4.1).
    pub(super) const fn last(&self) -> (u64, u64) {
        (self.last_term, self.last_index)
    }

    /// See [`LogTail::contradicts`]. An earlier recovery may have given up any entry.
    pub(super) fn contradicts(&self, other: &Self) -> Option<u64> {
        let is_same_cluster =
            self.epoch_in_operation() == other.epoch_in_operation() && !self.succeeds(other);
        self.tail.contradicts(&other.tail).filter(|_| is_same_cluster)
    }

    /// An entry that `other` has committed, and that a recovery of this node's cluster has given up.
    pub(super) fn has_given_up(&self, other: &Self) -> Option<u64> {
        self.tail.contradicts(&other.tail).filter(|_| self.succeeds(other))
    }

    /// Whether this node has run in a cluster that was recovered without `other`. The epochs alone do not tell: a pending
    /// recovery gives `other` the highest epoch of its reports. But the terms of a recovered cluster are far later.
    fn succeeds(&self, other: &Self) -> bool {
        let is_far_later = |term: u64| term.saturating_sub(other.last_term) > TERMS_SKIPPED / 2;
        let term_in_operation =
            if self.has_appended() { self.tail.committed_term() } else { Some(self.last_term) };
        self.epoch_in_operation() > other.epoch_in_operation()
            || term_in_operation.is_some_and(is_far_later)
    }
}
