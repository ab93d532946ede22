//! Executes the requests of clients.

use std::time::Duration;

use raft_server_groups::GroupHost;
use raft_server_groups::shards::KeyRange;
use raft_server_node::typed::{CommandId, decode, encode};
use raft_server_node::{BoxError, Consistency};

use super::shards;
use crate::protocol::{Request, Response};
use crate::shard::{Key, group_at};

/// How long one call of a shard may take.
const TIME_MAX: Duration = Duration::from_secs(2);
/// This port does not authenticate its clients, so all sessions have one owner.
const OWNER: &str = "client";

pub(super) async fn respond(host: &GroupHost, request: Request) -> Result<Response, BoxError> {
    let (shards, only) =
        (shards::open(host).await?, |key: Key| KeyRange::single(&key.to_be_bytes()));
    match request {
        Request::Locate(key) => {
            let shard = shards.locate(&key.to_be_bytes(), TIME_MAX).await?.shard;
            return Ok(Response::Route(shard.group, shard.members().collect()));
        }
        Request::Open(group, key) => {
            return Ok(Response::Session(
                shards.open_session(group, only(key), OWNER, TIME_MAX).await?,
            ));
        }
        Request::Get(group, key) => {
            let query = encode(&key)?;
            let answer = shards.read(group, only(key), &query, Consistency::Linearizable, TIME_MAX);
            return Ok(Response::Record(decode(&answer.await?)?));
        }
        Request::Write(group, key, write, (session, serial)) => {
            let (id, command) =
                (CommandId { owner: OWNER, session, serial }, encode(&(key, write))?);
            let output = shards.execute(group, only(key), id, &command, TIME_MAX);
            return Ok(Response::Record(decode(&output.await?)?));
        }
        Request::Explain => return Ok(Response::Explanation(host.explain().to_string())),
        Request::Split(group, at) => {
            // An id must never return. Before a shard's first split or merge, no key inside of it has named a group.
            let child = (shards.describe(group, TIME_MAX).await?.epoch == 0).then(|| group_at(at));
            shards.split(group, &at.to_be_bytes(), child, TIME_MAX).await?;
        }
        Request::Merge(group, at) => shards.merge(group, &at.to_be_bytes(), TIME_MAX).await?,
        Request::Move { group, from, to } => shards.move_member(group, from, to, TIME_MAX).await?,
        Request::Join(group) => shards.discover(group),
        Request::Destroy(group) if host.is_destroyed(group) => {}
        Request::Destroy(group) => return Err(format!("shard {group} is not removed yet").into()),
    }
    Ok(Response::Done)
}
