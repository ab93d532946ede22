//! What the port for operators needs to know about the other hosts.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;
use raft_server_node::StatedRoles;
use tokio::sync::watch;

use crate::host::GroupHost;
use crate::unpoisoned::lock;

/// Access.
impl GroupHost {
    /// The other hosts that this one admits, now and after each change: the [listed](Self::set_peers) hosts, and the members of
    /// its groups.
    #[must_use]
    pub fn peers(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.parts().watcher.wires.admitted.subscribe()
    }

    /// Tells the peers which roles the operators of this host have. The message may be lost, so the port repeats the call.
    #[doc(hidden)]
    pub fn state_roles(&self, roles: StatedRoles) {
        self.parts().watcher.wires.state_roles(roles);
    }

    /// What the peers have last stated.
    #[doc(hidden)]
    #[must_use]
    pub fn roles_of_peers(&self) -> BTreeMap<NodeId, StatedRoles> {
        lock(&self.parts().watcher.wires.peer_roles).clone()
    }
}
