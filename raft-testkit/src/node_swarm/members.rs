//! The members of one group, as its clients reach them.

use raft_core::{NodeId, RoleKind};
use raft_server_node::NodeHandle;

use super::observer::Observer;
use super::workload::Workload;
use crate::simulation::Machine;

/// Single nodes, or one of the groups of several hosts.
pub(super) trait Members: Send + Sync {
    /// Ascending, from 1.
    fn ids(&self) -> Vec<NodeId>;

    /// The handle of a member while it runs.
    fn handle(&self, node: NodeId) -> Option<NodeHandle>;

    fn machine(&self, node: NodeId) -> &Machine;

    fn observer(&self) -> &Observer;

    fn workload(&self) -> &dyn Workload;

    /// The node that leads, as far as any of them knows.
    fn leader(&self) -> Option<NodeId> {
        let leadership = |node| self.handle(node).map(|handle| (handle.leadership(), node));
        let running = self.ids().into_iter().filter_map(leadership);
        let leading = running.filter(|(leadership, _)| leadership.role == RoleKind::Leader);
        leading.max_by_key(|(leadership, _)| leadership.term).map(|(_, node)| node)
    }

    /// The handle of [`leader`](Self::leader).
    fn leader_handle(&self) -> Option<NodeHandle> {
        self.handle(self.leader()?)
    }
}
