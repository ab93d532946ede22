//! Compares the roles at the ports of the hosts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_server_groups::GroupHost;
use raft_server_node::{RolesStanding, RolesStatus, StatedRoles};
use raft_server_protocol::roles::{Role, digest};
use tokio::time::sleep;

/// The time between two statements of the roles.
const INTERVAL: Duration = Duration::from_secs(1);

/// The roles at the port of one host.
#[derive(Debug)]
pub(super) struct HostRoles {
    host: GroupHost,
    stated: StatedRoles,
    /// Whether the host has no roles, and some peer has not said yet that it has none. A host has no file that tells a restart
    /// from a first start, so it joins at each start.
    is_joining: AtomicBool,
}

impl HostRoles {
    pub(super) fn new(host: GroupHost, roles: &[Role]) -> Self {
        let is_joining = AtomicBool::new(roles.is_empty());
        Self {
            host,
            stated: digest(roles).map_or(StatedRoles::None, StatedRoles::Digest),
            is_joining,
        }
    }

    pub(super) fn status(&self) -> RolesStatus {
        let mut status = RolesStatus::default();
        let others = self.host.roles_of_peers().into_iter().filter(|(_, it)| *it != self.stated);
        status.differing = others.map(|(host, _)| host).collect();
        if self.is_joining.load(Ordering::Relaxed) && !status.differing.is_empty() {
            status.standing = RolesStanding::Lacking;
        }
        status
    }

    /// States the roles to the peers, until the task is dropped.
    pub(super) async fn state(self: Arc<Self>) {
        loop {
            self.host.state_roles(self.stated);
            let (stated, peers) = (self.host.roles_of_peers(), self.host.peers().borrow().clone());
            if !peers.is_empty()
                && peers.iter().all(|it| stated.get(it) == Some(&StatedRoles::None))
            {
                self.is_joining.store(false, Ordering::Relaxed);
            }
            sleep(INTERVAL).await;
        }
    }
}
