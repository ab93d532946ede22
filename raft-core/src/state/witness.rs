//! The log of a witness.

use super::compaction::{CompactionCause, Retention};
use super::node_state::NodeState;
use crate::types::{LogId, LogIndex};

impl NodeState {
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
