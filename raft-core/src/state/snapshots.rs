//! The snapshots of a node: its own, those that it sends, and the one that it installs.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::compaction::Retention;
use super::effects::Effects;
use crate::config::Config;
use crate::effect::Effect;
use crate::event::Event;
use crate::input::{SnapshotSent, SnapshotTaken};
use crate::log::TermRuns;
use crate::recorded::recorded;
use crate::types::{LogId, LogIndex, NodeId, PersistId};

/// Belongs to the node, not to a leadership: a capture and a transfer stay pending until the host
/// reports their end, whatever happens to the role or to the follower's progress meanwhile. That
/// bounds the work of the host to one capture and one transfer to each follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots {
    /// The last entry of the latest durable snapshot of this node's state machine.
    latest: Option<LogId>,
    /// The index that was applied when the pending capture was requested: the snapshot will cover
    /// at least as much.
    capturing_from: Option<LogIndex>,
    /// The transfer in progress to each follower.
    transfers: BTreeMap<NodeId, LogId>,
    /// The snapshot to which the log is reset, until the reset is durable.
    resetting: Option<Reset>,
    /// What the host permits the log to take for a follower that is replicated by a snapshot.
    log_bytes_max: Option<u64>,
    /// What the host keeps from compaction for its own readers.
    pub(crate) readers: Vec<Retention>,
}

/// A reset of the log that is not known to be durable.
#[derive(Clone, Copy, Debug)]
struct Reset {
    last: LogId,
    /// The persist that carries it; `None` until the end of the step.
    persist: Option<PersistId>,
}

recorded!(Snapshots { latest, capturing_from, transfers, resetting, log_bytes_max, readers });
recorded!(Reset { last, persist });

/// The local snapshot and its transfers.
impl Snapshots {
    /// The latest snapshot, if the log holds every entry after it.
    pub(crate) fn usable(&self, terms: &TermRuns) -> Option<LogId> {
        self.latest.filter(|&last| terms.contains(last))
    }

    /// The last entry that the next snapshot for a follower covers at least: the usable one, or the
    /// one that is captured.
    pub(crate) fn pinned_index(&self, terms: &TermRuns) -> Option<LogIndex> {
        self.usable(terms).map(|last| last.index).or(self.capturing_from)
    }

    /// The host reported a snapshot, or that there is none. An earlier one does not replace a later one.
    pub(crate) fn on_taken(&mut self, taken: SnapshotTaken, applied: LogIndex) {
        match taken {
            SnapshotTaken::Durable { last } => {
                assert!(last.index <= applied, "a snapshot covers applied entries");
                self.latest = self.latest.max(Some(last));
            }
            SnapshotTaken::Failed => {}
        }
        self.capturing_from = None;
    }

    /// Begins a transfer to a follower, and returns the snapshot to send. `None` if an earlier transfer to it
    /// has not ended, or if there is no snapshot: then one is requested, unless a capture is pending. `useful` goes from
    /// the last entry that the follower cannot get from the log to the applied index.
    pub(super) fn begin_transfer(
        &mut self,
        to: NodeId,
        terms: &TermRuns,
        useful: RangeInclusive<LogIndex>,
        effects: &mut Effects,
    ) -> Option<LogId> {
        if self.transfers.contains_key(&to) {
            return None;
        }
        let Some(last) = self.usable(terms).filter(|last| last.index >= *useful.start()) else {
            if self.capturing_from.is_none() && !useful.is_empty() {
                self.capturing_from = Some(*useful.end());
                effects.push(Effect::TakeSnapshot);
            }
            return None;
        };
        let earlier = self.transfers.insert(to, last);
        assert!(earlier.is_none(), "at most one snapshot is sent to a follower at a time");
        Some(last)
    }

    /// A transfer has ended. Returns false if none with this last entry is in progress.
    pub(crate) fn on_sent(&mut self, sent: SnapshotSent, effects: &mut Effects) -> bool {
        let SnapshotSent { to, last, outcome } = sent;
        let is_known = self.transfers.get(&to) == Some(&last);
        if is_known {
            self.transfers.remove(&to);
            effects.event(Event::SnapshotSent { to, last, outcome });
        }
        is_known
    }
}

/// The log that followers need after a snapshot.
impl Snapshots {
    /// The host sets what the log may take for a follower that is replicated by a snapshot.
    pub(crate) const fn limit_log(&mut self, bytes_max: Option<u64>) {
        self.log_bytes_max = bytes_max;
    }

    /// What [`limit_log`](Self::limit_log) has set.
    pub(crate) const fn log_limit(&self) -> Option<u64> {
        self.log_bytes_max
    }

    /// The bytes that the log may take for a follower that is replicated by a snapshot. For one that is
    /// away the policy applies as well.
    pub(crate) fn log_bytes_max(&self, config: &Config, is_away: bool) -> u64 {
        let by_policy = config.compaction.snapshot_bytes_max;
        match self.log_bytes_max {
            Some(permitted) if is_away => permitted.min(by_policy),
            Some(permitted) => permitted,
            None => by_policy,
        }
    }
}

/// The snapshot that is installed.
impl Snapshots {
    /// The log is reset in this step. A reset that is not durable yet is superseded: the state
    /// machine is restored to the later snapshot only.
    pub(super) const fn on_reset(&mut self, last: LogId) {
        self.resetting = Some(Reset { last, persist: None });
    }

    /// A persist is emitted. The first one after a reset carries it.
    pub(super) const fn on_persist_emitted(&mut self, id: PersistId) {
        if let Some(Reset { persist, .. }) = &mut self.resetting
            && persist.is_none()
        {
            *persist = Some(id);
        }
    }

    /// Whether the log is reset and this is not known to be durable: nothing is applied meanwhile.
    pub(crate) const fn is_resetting(&self) -> bool {
        self.resetting.is_some()
    }

    /// The snapshot to which the state machine is to be restored now: its reset is durable.
    pub(super) fn take_durable_reset(&mut self, durable: PersistId) -> Option<LogId> {
        let Reset { last, persist } = self.resetting?;
        if persist? > durable {
            return None;
        }
        self.resetting = None;
        Some(last)
    }
}
