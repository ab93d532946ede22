//! The peers that refuse this node, and why connections have failed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use raft_core::ports::{ConnectionFailure, PeerRefusal};
use raft_core::{MEMBERS_MAX, NodeId};
use tokio::sync::watch;

use crate::published::Published;

/// Why a peer refuses this node.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct RefusedBy {
    /// The kind of the refusal.
    pub refusal: PeerRefusal,
    /// The reason as a text for operators.
    pub reason: String,
}

/// The peers that refuse this node and have sent no message since.
#[derive(Debug, Default)]
pub(crate) struct PeerRefusals {
    by_peer: Published<BTreeMap<NodeId, RefusedBy>>,
    /// The number of entries, so that a message of a peer needs no lock while there are none.
    count: AtomicUsize,
    /// The failures that are not yet in the recording, with their reasons.
    failures: Mutex<BTreeMap<(NodeId, ConnectionFailure), String>>,
}

impl PeerRefusals {
    /// A peer refuses this node.
    pub(crate) fn insert(&self, peer: NodeId, refused: RefusedBy) {
        self.by_peer.send_modify(|by_peer| {
            by_peer.insert(peer, refused);
            self.count.store(by_peer.len(), Ordering::Relaxed);
        });
    }

    /// A message of a peer has arrived, which does not refuse this node any more.
    pub(crate) fn remove(&self, peer: NodeId) {
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.by_peer.send_if_modified(|by_peer| {
            let removed = by_peer.remove(&peer).is_some();
            self.count.store(by_peer.len(), Ordering::Relaxed);
            removed
        });
    }

    pub(crate) fn add_failure(&self, peer: NodeId, failure: ConnectionFailure, reason: &str) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        // A node that does not record never takes them.
        if failures.len() < MEMBERS_MAX {
            failures.insert((peer, failure), reason.to_owned());
        }
    }

    pub(crate) fn take_failures(&self) -> BTreeMap<(NodeId, ConnectionFailure), String> {
        std::mem::take(&mut self.failures.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn current(&self) -> BTreeMap<NodeId, RefusedBy> {
        self.by_peer.get()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<BTreeMap<NodeId, RefusedBy>> {
        self.by_peer.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_refuses_this_node_until_it_sends_a_message() {
        let refusals = PeerRefusals::default();
        let refused = RefusedBy { refusal: PeerRefusal::NotAPeer, reason: "removed".to_owned() };
        refusals.insert(NodeId(2), refused.clone());
        refusals.insert(NodeId(3), refused.clone());
        refusals.remove(NodeId(2));
        refusals.remove(NodeId(4));
        assert_eq!(refusals.current(), BTreeMap::from([(NodeId(3), refused)]));
        refusals.remove(NodeId(3));
        assert_eq!(refusals.current(), BTreeMap::new());
    }
}
