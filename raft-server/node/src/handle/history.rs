//! What a program asks about the history of its node.

use raft_core::NodeId;
use tokio::sync::watch;

use super::node_handle::NodeHandle;
use crate::error::StopReason;
use crate::history::{HistoryStatus, LeftBehind};

/// The history.
impl NodeHandle {
    /// A receiver for the history of this node and its place in it, now and after each change. It holds the latest value only.
    #[must_use]
    pub fn history(&self) -> watch::Receiver<HistoryStatus> {
        self.shared().history.subscribe()
    }

    /// The same at this moment. Cheap: no request to the driver.
    #[must_use]
    pub fn history_now(&self) -> HistoryStatus {
        self.shared().history.get()
    }

    /// Establishes the history of this node, so that it [yields](crate::Yielded) to no peer. It holds here at once, and at all
    /// members once the leader has recorded it.
    pub fn confirm_history(&self) {
        self.shared().mailbox.post(|arrivals| arrivals.confirms_history = true);
    }

    /// Stops the node as [`LeftBehind`], for a program that has its own proof of that. No effect without an identity.
    #[doc(hidden)]
    pub fn stop_as_left_behind(&self, peer: NodeId) {
        if let Some(history) = self.history_now().id {
            self.shared().mailbox.fail(StopReason::LeftBehind(LeftBehind { history, peer }));
        }
    }
}
