//! Executes the requests of clients.

use std::time::Duration;

use raft_core::GroupId;
use raft_server_groups::GroupHost;
use raft_server_groups::shards::{KeyRange, Shards};
use raft_server_node::typed::{decode, encode};
use raft_server_node::{BoxError, Consistency};

use super::shards;
use crate::protocol::{Request, Response};
use crate::shard::{Key, Reply, Write, group_at};

/// How long one call of a shard may take.
const TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn respond(host: &GroupHost, request: Request) -> Response {
    execute(host, request).await.unwrap_or_else(|error| Response::Again(error.to_string()))
}

/// After an error the request is safe to repeat.
async fn execute(host: &GroupHost, request: Request) -> Result<Response, BoxError> {
    let shards = shards::open(host).await?;
    match request {
        Request::Get(group, key) => return access(&shards, group, key, None).await,
        Request::Write(group, key, write) => return access(&shards, group, key, Some(write)).await,
        Request::Explain => return Ok(Response::Explanation(host.explain().to_string())),
        Request::Split(group, at) => {
            // An id must never return. Before a shard's first split or merge, no key inside of it has named a group.
            let is_first = shards.describe(group, TIME_MAX).await?.epoch == 0;
            shards
                .split(group, &at.to_be_bytes(), is_first.then(|| group_at(at)), TIME_MAX)
                .await?;
        }
        Request::Merge(group, at) => shards.merge(group, &at.to_be_bytes(), TIME_MAX).await?,
        Request::Move { group, from, to } => shards.move_member(group, from, to, TIME_MAX).await?,
        Request::Join(group) => shards.discover(group),
        Request::Destroy(group) if host.is_destroyed(group) => {}
        Request::Destroy(group) => return Err(format!("shard {group} is not removed yet").into()),
    }
    Ok(Response::Reply(Reply::Done))
}

async fn access(
    shards: &Shards,
    group: GroupId,
    key: Key,
    write: Option<Write>,
) -> Result<Response, BoxError> {
    let keys = KeyRange::single(&key.to_be_bytes());
    if let Some(other) = shards.find(&keys.start).filter(|shard| shard.group != group) {
        return Ok(Response::Reply(Reply::Redirect(other.group)));
    }
    let output = match write {
        Some(write) => shards.propose(group, keys, &encode(&(key, write))?, TIME_MAX).await,
        None => shards.read(group, keys, &encode(&key)?, Consistency::Linearizable, TIME_MAX).await,
    };
    match output {
        Err(error) if error.may_take_effect() => Ok(Response::Unknown),
        output => Ok(Response::Reply(Reply::Record(decode(&output?)?))),
    }
}
