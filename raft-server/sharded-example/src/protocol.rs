//! The client port: requests and responses in postcard, each after its length in two bytes.

use raft_core::{GroupId, NodeId};
use raft_server_node::BoxError;
use raft_server_node::typed::{decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::shard::{Key, Record, Write};

/// Every request may be repeated.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Any host knows which shard has a key.
    Locate(Key),
    /// Opens a session for a key.
    Open(GroupId, Key),
    Get(GroupId, Key),
    /// With its session, and its serial number in that.
    Write(GroupId, Key, Write, (u64, u64)),
    Split(GroupId, Key),
    /// Gives this shard the keys of the next one, which begins at this key.
    Merge(GroupId, Key),
    /// Has a host that has lost its disk look for this shard now.
    Join(GroupId),
    /// Replaces a voter. Send it to a member that stays.
    Move {
        group: GroupId,
        from: NodeId,
        to: NodeId,
    },
    /// Succeeds once the host has destroyed the member that a move or a merge has removed.
    Destroy(GroupId),
    Explain,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// A shard, and the hosts of its members.
    Route(GroupId, Vec<NodeId>),
    Session(u64),
    /// The record after the request.
    Record(Record),
    Explanation(String),
    Done,
    Failed(String),
}

pub(crate) async fn send(stream: &mut TcpStream, message: &impl Serialize) -> Result<(), BoxError> {
    let body = encode(message)?;
    let length = u16::try_from(body.len())?;
    Ok(stream.write_all(&[&length.to_be_bytes(), &body[..]].concat()).await?)
}

pub(crate) async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> Result<T, BoxError> {
    let mut body = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut body).await?;
    Ok(decode(&body)?)
}
