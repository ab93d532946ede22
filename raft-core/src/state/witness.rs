//! The log of a witness, and its part in elections.

use super::compaction::{CompactionCause, Retention};
use super::node_state::NodeState;
use crate::types::{LogId, LogIndex, NodeId};

/// A witness reads its entries only when it leads.
const WITNESS_TAIL_BYTES_MAX: u64 = 1 << 20;

impl NodeState {
    pub(crate) const fn is_witness(&self) -> bool {
        self.config().is_witness()
    }

    /// A witness has no state machine, so an entry counts as applied once it is committed and durable.
    #[inline(never)]
    pub(super) fn skip_committed(&mut self) {
        self.snapshots.take_durable_reset(self.persists.durable());
        let ready = self.ready_to_apply();
        if ready > self.apply.applied() && !self.snapshots.is_resetting() {
            self.apply.on_applied(ready);
            self.apply.on_durably_applied(ready);
        }
        self.release_entries_to(self.log().persisted(), WITNESS_TAIL_BYTES_MAX);
    }

    /// Whether the candidate is a witness, and this node is a full voter that can win in its place.
    pub(crate) fn outranks(&self, candidate: NodeId, last_log: LogId) -> bool {
        !self.is_witness()
            && self.membership().is_witness(candidate)
            && last_log == self.log().last()
            && self.voting().may_campaign()
    }

    /// Drops the entries up to a position that the leader has sent, as far as they are committed and durable here.
    pub(crate) fn trim_to(&mut self, position: LogIndex) {
        let kept = Retention { after: position, bytes_max: u64::MAX };
        self.compact(CompactionCause::Position, core::iter::once(kept));
    }

    /// Whether a log that ends with this entry may lack only entries that this node still has.
    pub(crate) fn may_continue(&self, last: LogId) -> bool {
        let base = self.log().base();
        last.index >= base.index && last.term >= base.term
    }
}
