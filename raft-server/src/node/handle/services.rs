//! What only the services of the key-value server use: their messages to other nodes, a clock, a counter.

use bytes::Bytes;
use raft_core::NodeId;
use raft_core::ports::NotSent;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::NodeHandle;

impl NodeHandle {
    /// Sends a message to the services of a peer. It arrives at most once.
    pub(crate) fn send_to_services(&self, to: NodeId, payload: Vec<u8>) -> Result<(), NotSent> {
        self.shared().service_messages.send(to, payload)
    }

    /// The present time, less that in which this node has not run.
    pub(crate) fn running_time(&self) -> Instant {
        self.shared().running_clock.now()
    }

    /// Counts a proposal that was refused as busy before it reached this node.
    pub(crate) fn count_busy_proposal(&self) {
        self.shared().counters.proposals_busy.add(1);
    }

    /// Receives the messages for the services of this node from now on. A sender may be no member any more.
    pub(crate) fn service_messages(&self) -> mpsc::Receiver<(NodeId, Bytes)> {
        self.shared().service_messages.receive()
    }
}
