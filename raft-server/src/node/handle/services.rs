//! Messages between the services of the key-value server at different nodes.

use bytes::Bytes;
use raft_core::NodeId;
use raft_core::ports::NotSent;
use tokio::sync::mpsc;

use super::NodeHandle;

impl NodeHandle {
    /// Sends a message to the services of a peer. It arrives at most once.
    pub(crate) fn send_to_services(&self, to: NodeId, payload: Vec<u8>) -> Result<(), NotSent> {
        self.shared().service_messages.send(to, payload)
    }

    /// Receives the messages for the services of this node from now on. A sender may be no member any more.
    pub(crate) fn service_messages(&self) -> mpsc::Receiver<(NodeId, Bytes)> {
        self.shared().service_messages.receive()
    }
}
