//! How a host reaches its shards, which are built on top of it.

use std::any::Any;
use std::sync::Arc;

use raft_core::{GroupId, NodeId};
use raft_server_node::hosted::SnapshotGate;

/// The shards of a host. No call blocks.
pub(crate) trait ShardPort: Any + Send + Sync {
    /// Whether this group is a shard.
    fn has(&self, group: GroupId) -> bool;

    /// Whether it takes part in a split, a merge or a move.
    fn is_busy(&self, group: GroupId) -> bool;

    fn gate(self: Arc<Self>, group: GroupId) -> Arc<dyn SnapshotGate>;

    /// A peer has sent a message for a group that does not run here.
    fn on_unknown_group(&self, group: GroupId, from: NodeId);

    fn on_note(&self, from: NodeId, note: &[u8]);
}
