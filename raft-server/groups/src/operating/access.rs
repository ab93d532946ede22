//! What the port for operators needs to know about the other hosts.

use std::collections::BTreeSet;

use raft_core::NodeId;
use tokio::sync::watch;

use crate::host::GroupHost;

/// Access.
impl GroupHost {
    /// The other hosts that this one admits, now and after each change: the [listed](Self::set_peers) hosts, and the members of
    /// its groups.
    #[must_use]
    pub fn peers(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.parts().watcher.wires.admitted.subscribe()
    }
}
