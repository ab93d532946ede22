//! Executes the requests of clients.

use std::time::Duration;

use raft_core::{GroupId, MemberInfo, MembershipChange, NodeId, PromoteWhen};
use raft_server_groups::GroupHost;
use raft_server_node::typed::{TypedError, TypedHandle};
use raft_server_node::{BoxError, MembershipInForce, NodeHandle, ProposeError};

use super::shards;
use crate::protocol::{Request, Response};
use crate::shard::{Command, Key, Query, Reply, Shard, Write, group_at};

/// How long one call of a group may take.
const TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn respond(host: &GroupHost, request: Request) -> Response {
    execute(host, request).await.unwrap_or_else(|error| Response::Again(error.to_string()))
}

/// After an error the request is safe to repeat.
async fn execute(host: &GroupHost, request: Request) -> Result<Response, BoxError> {
    match request {
        Request::Get(group, key) => {
            return Ok(Response::Reply(member(host, group)?.read(&Query::Get(key)).await?));
        }
        Request::Write(group, key, it) => return write(&member(host, group)?, key, it).await,
        Request::Explain => return Ok(Response::Explanation(host.explain().to_string())),
        Request::Split(group, at) => split(host, group, at).await?,
        Request::Join(group) => shards::join(host, group).await?,
        Request::Move { group, from, to } => replace(member(host, group)?.node(), from, to).await?,
        Request::Destroy(group) if host.is_destroyed(group) => {}
        Request::Destroy(group) => host.destroy(group).await?,
    }
    Ok(Response::Reply(Reply::Done))
}

fn member(host: &GroupHost, group: GroupId) -> Result<TypedHandle<Shard>, BoxError> {
    let node = host.group(group).ok_or_else(|| format!("shard {group} does not run here"))?;
    Ok(TypedHandle::new(node).time_max(TIME_MAX))
}

async fn write(shard: &TypedHandle<Shard>, key: Key, write: Write) -> Result<Response, BoxError> {
    use ProposeError::{Refused, Restoring, Stopped};
    match shard.propose(&Command::Write(key, write)).await {
        Ok(reply) => Ok(Response::Reply(reply)),
        Err(TypedError::Node(error @ (Refused(_) | Restoring { .. } | Stopped))) => {
            Err(error.into())
        }
        Err(_) => Ok(Response::Unknown),
    }
}

/// Succeeds once the child serves, and the parent has dropped its copy.
async fn split(host: &GroupHost, group: GroupId, at: Key) -> Result<(), BoxError> {
    let parent = member(host, group)?;
    let founders = parent.node().membership().borrow().membership.voters.clone();
    if let Reply::Redirect(keys) = parent.propose(&Command::Split { at, founders }).await? {
        return Err(format!("shard {group} has the keys {keys:?}, and cannot split at {at}").into());
    }
    // This read needs a leader, whose first election needs every founder.
    member(host, group_at(at))?.read(&Query::Get(at)).await?;
    parent.propose(&Command::Forget(group_at(at))).await?;
    Ok(())
}

/// Requests the next change that replaces a voter. Succeeds once the last one is committed.
async fn replace(node: &NodeHandle, from: NodeId, to: NodeId) -> Result<(), BoxError> {
    let MembershipInForce { version, membership, .. } = node.membership().borrow().clone();
    let change = if !membership.contains(to) {
        MembershipChange::AddLearner { node: to, info: MemberInfo::default() }
    } else if !membership.is_voter(to) {
        MembershipChange::Promote { node: to, when: PromoteWhen::CaughtUp }
    } else if membership.contains(from) {
        MembershipChange::Remove { node: from }
    } else if node.status().await.raft.if_version() == version {
        return Ok(());
    } else {
        return Err("the removal is not committed yet".into());
    };
    // The version keeps a delayed request from undoing a later change.
    node.change_membership_within(change, Some(version), TIME_MAX).await?;
    Err("the move has further steps".into())
}
