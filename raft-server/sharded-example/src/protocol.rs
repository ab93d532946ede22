//! The client port: requests and responses in postcard, each after its length in two bytes.

use raft_core::{GroupId, NodeId};
use raft_server_node::BoxError;
use raft_server_node::typed::{decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::shard::{Key, Reply, Write};

/// Every request but `Write` may be repeated.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Get(GroupId, Key),
    Write(GroupId, Key, Write),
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
    Reply(Reply),
    Explanation(String),
    /// The request is not done, for this reason, and is safe to repeat.
    Again(String),
    /// The write may take effect, also later.
    Unknown,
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
