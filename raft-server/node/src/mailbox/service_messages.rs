//! Host messages between the services that run beside the nodes of a cluster.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use raft_core::NodeId;
use raft_core::ports::{NotSent, Transport};
use tokio::sync::mpsc;

use super::host_message::HostMessage;
use super::inquiries::Inquiries;

/// Messages that may wait for the services. Further ones are dropped.
const RECEIVED_MAX: usize = 1024;

/// Passes messages between the transport and the services of this node.
#[derive(Default)]
pub(crate) struct ServiceMessages {
    /// The driver owns it, and closes it by dropping it.
    transport: OnceLock<Weak<dyn Transport>>,
    received: Mutex<Option<mpsc::Sender<(NodeId, Bytes)>>>,
    pub(crate) inquiries: Inquiries,
}

impl ServiceMessages {
    pub(crate) fn connect(&self, transport: &Arc<dyn Transport>) {
        // A node has one driver.
        let _ = self.transport.set(Arc::downgrade(transport));
    }

    /// `None` once the node has stopped.
    pub(crate) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.transport.get()?.upgrade()
    }

    pub(crate) fn send(&self, to: NodeId, payload: Vec<u8>) -> Result<(), NotSent> {
        self.send_message(to, &HostMessage::Service(payload))
    }

    pub(crate) fn send_message(&self, to: NodeId, message: &HostMessage) -> Result<(), NotSent> {
        self.transport().ok_or(NotSent::Unreachable)?.send_to_host(to, message.encode())
    }

    /// Replaces the earlier receiver.
    pub(crate) fn receive(&self) -> mpsc::Receiver<(NodeId, Bytes)> {
        let (sender, receiver) = mpsc::channel(RECEIVED_MAX);
        *self.received.lock().unwrap_or_else(PoisonError::into_inner) = Some(sender);
        receiver
    }

    pub(crate) fn deliver(&self, from: NodeId, payload: Bytes) {
        if let Some(sender) = &*self.received.lock().unwrap_or_else(PoisonError::into_inner) {
            // The sender repeats its call, or gives up.
            let _ = sender.try_send((from, payload));
        }
    }
}
