//! How far the log is compacted (Raft §7), and why not further.

use alloc::vec::Vec;

use super::apply_queue::ApplyQueue;
use super::memberships::Memberships;
use crate::config::CompactionPolicy;
use crate::explain::{CompactionFinding, CompactionObstacle, Finding};
use crate::log::Log;
use crate::types::{LogId, LogIndex, NodeId};

/// Why the log is compacted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CompactionCause {
    /// The policy permits it.
    Policy,
    /// The host requested it.
    Requested,
    /// The leader has sent this witness a position.
    Position,
}

/// Entries that a follower needs, or a reader at the host ([`Node::retain_log`](crate::Node::retain_log)).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// The entries after this one are needed.
    pub after: LogIndex,
    /// They are kept while those that are durably applied weigh at most this much.
    pub bytes_max: u64,
}

/// A compaction by policy removes at least this share of what is kept, so that it is rare.
const STEP_SHARE: u64 = 16;

/// Decides which entries are removed. Borrows what that depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compaction<'a> {
    pub(super) policy: &'a CompactionPolicy,
    pub(super) log: &'a Log,
    pub(super) memberships: &'a Memberships,
    pub(super) apply: &'a ApplyQueue,
    /// What readers at the host need.
    pub(super) readers: &'a [Retention],
    /// Only its leader knows what a witness has to keep.
    pub(super) is_witness: bool,
}

impl Compaction<'_> {
    /// The last entry that is durably applied and that neither the policy nor a follower needs. `None` if
    /// nothing is to be removed now.
    pub(super) fn next_base(
        &self,
        cause: CompactionCause,
        retained: impl Iterator<Item = Retention>,
    ) -> Option<LogId> {
        let base = self.log.base();
        // A snapshot that is being installed is durable before the state machine has applied it.
        let durable = self.apply.durably_applied().min(self.apply.applied());
        let mut up_to = match cause {
            CompactionCause::Policy | CompactionCause::Requested if self.is_witness => return None,
            CompactionCause::Position => durable,
            CompactionCause::Policy => self.target(durable),
            CompactionCause::Requested => durable,
        };
        for Retention { after, bytes_max } in retained.chain(self.readers()) {
            if self.log.bytes_between(after, durable) <= bytes_max {
                up_to = up_to.min(after);
            }
        }
        if up_to <= base.index
            || (cause == CompactionCause::Policy && !self.is_worth_compacting(up_to))
        {
            return None;
        }
        // A node that joined receives no configuration before the first one in its log. Its base
        // must have one, for a snapshot that replaces the log of a follower.
        self.memberships.at(up_to)?;
        let term = self.log.term_at(up_to).expect("applied entries after the base are in the log");
        Some(LogId::new(term, up_to))
    }

    /// What keeps the log longer than the policy permits. `retained` returns what each follower
    /// needs.
    pub(crate) fn explain(
        &self,
        findings: &mut Vec<Finding>,
        retained: impl Iterator<Item = (NodeId, Retention)>,
    ) {
        let (base, applied_index) = (self.log.base().index, self.apply.applied());
        let is_due = |durable| {
            let target = self.target(durable);
            self.is_worth_compacting(target).then_some(target)
        };
        if self.is_witness || is_due(applied_index).is_none() {
            return;
        }
        let durable = self.apply.durably_applied().min(applied_index);
        let obstacle = match is_due(durable) {
            None => Some(CompactionObstacle::NotDurablyApplied { durably_applied_index: durable }),
            Some(target) => self.obstacle(target, durable, retained),
        };
        if let Some(obstacle) = obstacle {
            findings.push(CompactionFinding::Held { base, applied_index, obstacle }.into());
        }
    }

    fn obstacle(
        &self,
        target: LogIndex,
        durable: LogIndex,
        retained: impl Iterator<Item = (NodeId, Retention)>,
    ) -> Option<CompactionObstacle> {
        let held = retained.filter_map(|(node, Retention { after, bytes_max })| {
            let bytes = self.log.bytes_between(after, durable);
            (after < target && bytes <= bytes_max).then_some(CompactionObstacle::Follower {
                node,
                after,
                bytes,
                bytes_max,
            })
        });
        let read = self.readers().filter_map(|Retention { after, bytes_max }| {
            let bytes = self.log.bytes_between(after, durable);
            (after < target && bytes <= bytes_max).then_some(CompactionObstacle::Reader {
                after,
                bytes,
                bytes_max,
            })
        });
        let earliest = held.chain(read).min_by_key(|obstacle| match obstacle {
            CompactionObstacle::Follower { after, .. }
            | CompactionObstacle::Reader { after, .. } => *after,
            CompactionObstacle::NotDurablyApplied { .. } | CompactionObstacle::NoMembership => {
                LogIndex::ZERO
            }
        });
        let no_membership =
            self.memberships.at(target).is_none().then_some(CompactionObstacle::NoMembership);
        earliest.or(no_membership)
    }

    /// A reader that lacks a compacted entry has no use for later ones.
    fn readers(&self) -> impl Iterator<Item = Retention> {
        let base = self.log.base().index;
        self.readers.iter().copied().filter(move |reader| reader.after >= base)
    }

    /// The last entry that the policy removes if the entries up to `durable` are durably applied.
    fn target(&self, durable: LogIndex) -> LogIndex {
        let policy = self.policy;
        let by_entries = LogIndex(durable.get().saturating_sub(policy.kept_entries_max));
        by_entries.max(self.log.first_within(durable, policy.kept_bytes_max))
    }

    fn is_worth_compacting(&self, up_to: LogIndex) -> bool {
        self.is_step(self.log.base().index, up_to)
    }

    /// Whether the entries after `base` and up to `up_to` are enough for one compaction.
    pub(crate) fn is_step(&self, base: LogIndex, up_to: LogIndex) -> bool {
        let policy = self.policy;
        up_to.distance_from(base) > policy.kept_entries_max / STEP_SHARE
            || self.log.bytes_between(base, up_to) > policy.kept_bytes_max / STEP_SHARE
    }
}
