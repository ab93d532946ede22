//! How a host reaches its shards, which are built on top of it.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{GroupId, NodeId};
use raft_server_node::hosted::SnapshotGate;

use crate::observation::Finding;

/// The shards of a host. No call blocks.
pub(crate) trait ShardPort: Any + Send + Sync {
    /// Whether this group is a shard.
    fn has(&self, group: GroupId) -> bool;

    /// Whether the description that it has applied here has a member on this host.
    fn names(&self, group: GroupId, host: NodeId) -> bool;

    /// The shards for which that is so, also if their members here have yet to start.
    fn naming(&self, host: NodeId) -> Vec<GroupId>;

    /// Whether it takes part in a split, a merge or a move.
    fn is_busy(&self, group: GroupId) -> bool;

    /// The host to which it moves a member.
    fn destination(&self, group: GroupId) -> Option<NodeId>;

    /// The command that begins a move which keeps the number of voters. It has no effect once the shard has changed.
    fn move_command(&self, group: GroupId, from: NodeId, to: NodeId) -> Option<Bytes>;

    /// The command that aborts its move to this host.
    fn abort_command(&self, group: GroupId, to: NodeId) -> Option<Bytes>;

    fn gate(self: Arc<Self>, group: GroupId) -> Arc<dyn SnapshotGate>;

    fn findings(&self) -> Vec<Finding>;

    /// A peer has sent a message for a group that does not run here.
    fn on_unknown_group(&self, group: GroupId, from: NodeId, is_from_leader: bool);

    /// A peer runs this group, and not as a shard.
    fn on_ordinary_group(&self, group: GroupId, peer: NodeId);

    /// Whether a group of this peer is known not to be a shard.
    fn is_ordinary(&self, group: GroupId, peer: NodeId) -> bool;

    fn on_note(&self, from: NodeId, note: &[u8]);
}
