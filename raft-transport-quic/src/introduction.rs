//! Who the other side of a new connection is: the node that its certificate names, or the one that it states.
//!
//! Under rules whose certificates need not name a node, each side opens a stream before that of its hello, states its
//! identity on it and finishes it. The same checks follow in both cases. In place of that statement, the dialling side
//! may ask for the members of the cluster.

use std::net::IpAddr;

use bytes::{Buf, BufMut, Bytes};
use quinn::{Connection, ConnectionError};
use raft_core::ports::INTRODUCTION_BYTES_MAX;
use raft_core::{ClusterId, NodeId};

use crate::close::close_with;
use crate::cluster_members::ClusterMembers;
use crate::config::QuicConfig;
use crate::shared::Shared;
use crate::source_check;
use crate::tls::{self, IdentityError, PeerIdentity, PeerRules, Protocol, Refusal};

/// The tag of the stream with the identity of its sender.
const IDENTITY: u8 = 4;
/// The length of an identity. The introduction of the dialling node's inbox may follow.
const IDENTITY_BYTES: usize = 16 + 8;
/// The tag of the stream with the question for the members, and of that with the response.
const MEMBERS: u8 = 5;
/// The most bytes after the tag, except in that response.
const BYTES_MAX: usize = 1024;
const MEMBERS_BYTES_MAX: usize = 64 * 1024;

/// Why the other side is not known.
#[derive(Debug)]
pub(crate) enum Unidentified {
    /// The caller closes the connection with this.
    Refused(Refusal),
    Closed(ConnectionError),
}

/// The side that has dialled.
#[derive(Debug)]
pub(crate) enum Caller {
    /// Another node of the cluster. Whether it is a peer depends on its hello.
    Node(NodeId),
    /// It asks for the members.
    Joining,
}

/// Identifies the other side of an accepted connection, whose handshake came from `source`.
pub(crate) async fn accepted(
    shared: &Shared,
    connection: &Connection,
    source: IpAddr,
) -> Result<Caller, Unidentified> {
    let config = &shared.config;
    if !config.peer_rules.has_introductions() {
        let found = tls::accepted_identity(connection, Protocol::Peer, config.cluster)?;
        return Ok(Caller::Node(other_node(config, found)?));
    }
    tls::check_protocol(connection, Protocol::Peer)?;
    source_check::check(shared, connection, source).await?;
    let (tag, content) = receive(connection, BYTES_MAX).await?;
    if tag == MEMBERS {
        if let Some(found) = certified(&config.peer_rules, connection)? {
            tls::check_node(found, config.cluster, None)?;
        }
        return Ok(Caller::Joining);
    }
    let found = stated(&config.peer_rules, connection, &content)?;
    if let Err(refusal) = tls::check_node(found.clone(), config.cluster, None) {
        // A node that has lost its data may have computed the id of another cluster. A certificate of one is no peer's.
        if let (Some(node), None) = (found.node(), certified(&config.peer_rules, connection)?) {
            let theirs = Bytes::copy_from_slice(content.get(IDENTITY_BYTES..).unwrap_or_default());
            let own = shared.exchange_introductions(node, connection, theirs);
            close_with(connection, refusal.code(), &refusal.to_string(), own.as_deref());
        }
        return Err(refusal.into());
    }
    let node = other_node(config, found)?;
    send(connection, &identity_of(config)).await?;
    Ok(Caller::Node(node))
}

/// Checks that the other side of a dialled connection is this node of the cluster.
pub(crate) async fn dialled(
    shared: &Shared,
    connection: &Connection,
    expected: NodeId,
) -> Result<(), Unidentified> {
    let config = &shared.config;
    let found = if config.peer_rules.has_introductions() {
        let introduction =
            shared.inbox.introduction(expected).filter(|it| it.len() <= INTRODUCTION_BYTES_MAX);
        send(connection, &[&identity_of(config)[..], &introduction.unwrap_or_default()].concat())
            .await?;
        let content = receive_only(connection, IDENTITY, BYTES_MAX).await?;
        stated(&config.peer_rules, connection, &content)?
    } else {
        tls::peer_identity(connection).map_err(Refusal::from)?
    };
    tls::check_node(found, config.cluster, Some(expected))?;
    Ok(())
}

/// Asks a dialled node for the members of its cluster.
pub(crate) async fn ask_members(
    rules: &PeerRules,
    connection: &Connection,
) -> Result<ClusterMembers, Unidentified> {
    send(connection, &[MEMBERS]).await?;
    let content = receive_only(connection, MEMBERS, MEMBERS_BYTES_MAX).await?;
    let members = ClusterMembers::decode(&content).ok_or(Refusal::NoIntroduction)?;
    if let Some(found) = certified(rules, connection)? {
        tls::check_node(found, members.cluster, None)?;
    }
    Ok(members)
}

/// Responds to [`Caller::Joining`].
pub(crate) async fn send_members(
    connection: &Connection,
    members: &ClusterMembers,
) -> Result<(), Unidentified> {
    let mut bytes = vec![MEMBERS];
    members.encode(&mut bytes);
    send(connection, &bytes).await
}

fn other_node(config: &QuicConfig, found: PeerIdentity) -> Result<NodeId, Refusal> {
    match found.node() {
        // The certificate or the configuration was copied, or a peer address leads back to this node.
        Some(node) if node == config.node => Err(Refusal::OurOwnName { found }),
        Some(node) => Ok(node),
        None => Err(Refusal::NotANode { found }),
    }
}

/// The identity that the other side states. One in its certificate must be the same: a client with an authority of
/// its own passes the handshake, too.
fn stated(
    rules: &PeerRules,
    connection: &Connection,
    content: &[u8],
) -> Result<PeerIdentity, Refusal> {
    let stated = decode_identity(content).ok_or(Refusal::NoIntroduction)?;
    match certified(rules, connection)? {
        Some(found) if found != stated => Err(Refusal::OtherThanCertified { stated, found }),
        Some(_) | None => Ok(stated),
    }
}

/// The identity in the certificate of the other side, if it has one and was verified.
fn certified(rules: &PeerRules, connection: &Connection) -> Result<Option<PeerIdentity>, Refusal> {
    if *rules == PeerRules::Unauthenticated {
        return Ok(None);
    }
    match tls::peer_identity(connection) {
        Ok(found) => Ok(Some(found)),
        Err(IdentityError::Missing { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn identity_of(config: &QuicConfig) -> Vec<u8> {
    encode_identity(config.cluster, config.node)
}

fn encode_identity(cluster: ClusterId, node: NodeId) -> Vec<u8> {
    let mut bytes = vec![IDENTITY];
    bytes.put_u128(cluster.0);
    bytes.put_u64(node.get());
    bytes
}

/// Bytes after the known fields are ignored.
fn decode_identity(mut content: &[u8]) -> Option<PeerIdentity> {
    let cluster = ClusterId(content.try_get_u128().ok()?);
    let node = content.try_get_u64().ok().filter(|node| *node != 0)?;
    Some(PeerIdentity::Node { cluster, node: NodeId(node) })
}

async fn send(connection: &Connection, bytes: &[u8]) -> Result<(), Unidentified> {
    let mut stream = connection.open_uni().await.map_err(Unidentified::Closed)?;
    // Dropping the stream finishes it.
    stream.write_all(bytes).await.map_err(|_| broken(connection))
}

/// The tag and the content of the first stream of the other side.
async fn receive(connection: &Connection, bytes_max: usize) -> Result<(u8, Vec<u8>), Unidentified> {
    let mut stream = connection.accept_uni().await.map_err(Unidentified::Closed)?;
    let mut tag = [0];
    stream.read_exact(&mut tag).await.map_err(|_| broken(connection))?;
    // Before the rest is read: a stream with a hello does not end.
    if ![IDENTITY, MEMBERS].contains(&tag[0]) {
        return Err(Refusal::NoIntroduction.into());
    }
    let mut content = Vec::new();
    while let Some(chunk) =
        stream.read_chunk(bytes_max, true).await.map_err(|_| broken(connection))?
    {
        if content.len() + chunk.bytes.len() > bytes_max {
            return Err(Refusal::NoIntroduction.into());
        }
        content.extend_from_slice(&chunk.bytes);
    }
    Ok((tag[0], content))
}

async fn receive_only(
    connection: &Connection,
    expected: u8,
    bytes_max: usize,
) -> Result<Vec<u8>, Unidentified> {
    let (tag, content) = receive(connection, bytes_max).await?;
    if tag == expected { Ok(content) } else { Err(Refusal::NoIntroduction.into()) }
}

/// The reason for a close contains more than the error of a stream.
fn broken(connection: &Connection) -> Unidentified {
    connection.close_reason().map_or_else(|| Refusal::NoIntroduction.into(), Unidentified::Closed)
}

impl From<Refusal> for Unidentified {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later releases must read these bytes.
    #[test]
    fn identity_has_the_documented_bytes_and_may_have_further_fields() {
        let (cluster, node) = (ClusterId(0xc1), NodeId(2));
        let mut bytes = encode_identity(cluster, node);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let line = "04  000000000000000000000000000000c1  0000000000000002";
        assert_eq!(hex, line.replace(' ', ""));
        assert!(include_str!("../../docs/internals/peer-protocol.md").contains(line));
        assert_eq!(decode_identity(&bytes[1..24]), None);
        bytes.push(9);
        assert_eq!(decode_identity(&bytes[1..]), Some(PeerIdentity::Node { cluster, node }));
        assert_eq!(decode_identity(&encode_identity(cluster, NodeId(0))[1..]), None);
    }
}
