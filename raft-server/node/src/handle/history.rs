//! What a program asks about the history of its node.

use tokio::sync::watch;

use super::node_handle::NodeHandle;
use crate::history::HistoryStatus;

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
}
