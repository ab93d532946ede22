//! The group that marks the directories of a host.

use raft_core::GroupId;

/// The group in the identity of the directories of a host of many groups. No group may have it.
pub const HOST_GROUP: GroupId = GroupId(u64::MAX);
