//! The commands and queries of shards.

use std::time::Duration;

use bytes::Bytes;
use raft_core::GroupId;
use raft_server_node::typed::CommandId;
use raft_server_node::{Consistency, NodeHandle};

use super::error::ShardError;
use super::format::{DONE, DROPPED, FROZEN, Request, encode};
use super::handle::Shards;
use super::keys::KeyRange;
use super::shard::Shard;

/// Routing and requests.
impl Shards {
    /// The shard that holds this key on this host. It may be outdated: then it refuses the request. For the shards of
    /// all hosts see [`locate`](Self::locate).
    #[must_use]
    pub fn find(&self, key: &[u8]) -> Option<Shard> {
        self.local.table().owner(key).map(|it| it.shard.clone())
    }

    /// The shards that hold data on this host, as its members have applied them, ascending by group. A
    /// [replaced](crate::Finding::ReplacedShard) member is left out: [`GroupHost::groups`](crate::GroupHost::groups) has it.
    #[must_use]
    pub fn list(&self) -> Vec<Shard> {
        let table = self.local.table();
        let current = table.members.iter().filter(|(_, it)| !it.record.is_replaced());
        current.filter_map(|(&group, _)| table.shard(group).cloned()).collect()
    }

    /// Reads the description of a shard linearizably.
    ///
    /// # Errors
    /// [`ShardError::NotHere`], and those of [`NodeHandle::read_within`].
    pub async fn describe(&self, group: GroupId, time_max: Duration) -> Result<Shard, ShardError> {
        self.node(group)?.read_within(Bytes::new(), Consistency::Linearizable, time_max).await?;
        self.local.table().shard(group).cloned().ok_or(ShardError::NotHere(group))
    }

    /// Replicates a command that touches only these keys. It is executed if the shard owns them at its entry.
    ///
    /// # Errors
    /// When the shard is not here, lacks a key or is frozen, and those of [`NodeHandle::propose_within`]. See
    /// [`ShardError::may_take_effect`].
    pub async fn propose(
        &self,
        group: GroupId,
        keys: KeyRange,
        command: &[u8],
        time_max: Duration,
    ) -> Result<Bytes, ShardError> {
        let (node, request) = (self.node(group)?, request(keys, command));
        if self.local.management.is_some() {
            return output(group, &node.execute_within(None, &request, time_max).await?);
        }
        output(group, &node.propose_within(request, time_max).await?)
    }

    /// Opens a session at a [managed](Self::open_managed) shard, for a caller whom the program has authenticated. It covers `keys`
    /// and the other keys that the shard has now, and follows them through splits, merges, moves and restores.
    ///
    /// # Errors
    /// When the shard is not here, lacks a key or is frozen, and those of [`NodeHandle::open_session_within`].
    pub async fn open_session(
        &self,
        group: GroupId,
        keys: KeyRange,
        owner: &str,
        time_max: Duration,
    ) -> Result<u64, ShardError> {
        let node = self.node(group)?;
        let epoch = || match self.local.table().shard(group).filter(|it| it.keys.covers(&keys)) {
            Some(shard) if shard.frozen().is_some() => Err(ShardError::Frozen(group)),
            shard => shard.map(|it| it.epoch).ok_or(ShardError::WrongShard(group)),
        };
        let (before, session) = (epoch()?, node.open_session_within(owner, time_max).await?);
        // With another epoch, the keys may have left and returned.
        (epoch()? == before).then_some(session).ok_or(ShardError::WrongShard(group))
    }

    /// As [`propose`](Self::propose), for a command that is executed once. After an error, call it with the same id and the same
    /// keys at the shard that has those keys then, and get the output of the first execution.
    ///
    /// # Errors
    /// Those of `propose`, and those of [`NodeHandle::execute_within`]. A session has ended for keys that it does not cover. A refusal
    /// says nothing about earlier calls.
    pub async fn execute(
        &self,
        group: GroupId,
        keys: KeyRange,
        id: CommandId<'_>,
        command: &[u8],
        time_max: Duration,
    ) -> Result<Bytes, ShardError> {
        let (node, request) = (self.node(group)?, request(keys, command));
        let is_refusal = |reply: &Bytes| reply.first() != Some(&DONE);
        output(group, &node.execute_or_be_refused(Some(id), &request, time_max, is_refusal).await?)
    }

    /// Runs a query that reads only these keys.
    ///
    /// # Errors
    /// When the shard is not here, lacks a key or is frozen, and those of [`NodeHandle::read_within`].
    pub async fn read(
        &self,
        group: GroupId,
        keys: KeyRange,
        query: &[u8],
        consistency: Consistency,
        time_max: Duration,
    ) -> Result<Bytes, ShardError> {
        let node = self.node(group)?;
        output(group, &node.read_within(request(keys, query), consistency, time_max).await?.output)
    }

    pub(super) fn node(&self, group: GroupId) -> Result<NodeHandle, ShardError> {
        let is_shard = self.local.table().shard(group).is_some();
        self.local
            .parts
            .registry
            .handle(group)
            .filter(|_| is_shard)
            .ok_or(ShardError::NotHere(group))
    }
}

fn request(keys: KeyRange, payload: &[u8]) -> Bytes {
    [&encode(&Request::Data(keys))[..], payload].concat().into()
}

fn output(group: GroupId, reply: &Bytes) -> Result<Bytes, ShardError> {
    match reply.first() {
        Some(&DONE) => Ok(reply.slice(1..)),
        Some(&FROZEN) => Err(ShardError::Frozen(group)),
        Some(&DROPPED) => Err(ShardError::Dropped(group)),
        Some(_) | None => Err(ShardError::WrongShard(group)),
    }
}
