//! Checks that the holder of a genuine certificate is the expected one.

use std::net::IpAddr;

use quinn::Connection;
use raft_core::{ClusterId, NodeId};

use super::identity::{IdentityError, PeerIdentity};
use super::negotiated::{negotiated_protocol, peer_identity};
use super::protocol::Protocol;
use crate::close::CloseCode;

/// Why a connection with a genuine certificate is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A client connected to the port for nodes.
    #[error("this port is for connections between nodes; clients use the client address")]
    ClientAtPeerPort,
    /// A node connected to the port for clients.
    #[error("this port is for clients; nodes use the peer address")]
    PeerAtClientPort,
    /// The connection has negotiated no known protocol.
    #[error("the connection has negotiated no known protocol")]
    NoProtocol,
    /// The certificate contains no identity.
    #[error(transparent)]
    NoIdentity(#[from] IdentityError),
    /// The holder belongs to another cluster.
    #[error("wrong cluster: expected {expected}, but {found} belongs to another one")]
    WrongCluster {
        /// The cluster of this side.
        expected: ClusterId,
        /// The identity in the certificate.
        found: PeerIdentity,
    },
    /// Another node than the dialled one responded.
    #[error(
        "wrong node: expected node {expected} at this address, found {found}; \
         check the peer addresses and which certificate each node uses"
    )]
    WrongNode {
        /// The dialled node.
        expected: NodeId,
        /// The identity in the certificate.
        found: PeerIdentity,
    },
    /// The other side presented the identity of this node.
    #[error(
        "{found} is the name of this node itself: its certificate or its id is in use elsewhere, or one of \
         its peer addresses leads back to it"
    )]
    OurOwnName {
        /// The identity in the certificate.
        found: PeerIdentity,
    },
    /// The certificate is the one of a client where one of a node is required.
    #[error("expected the certificate of a node, found {found}")]
    NotANode {
        /// The identity in the certificate.
        found: PeerIdentity,
    },
    /// The other side has not stated its identity, as the [rules](super::PeerRules) require.
    #[error(
        "the connection does not begin with the identity of a node: all nodes need the same rules for the \
         certificates of peers"
    )]
    NoIntroduction,
    /// The other side states another identity than its certificate has.
    #[error("the holder of the certificate of {found} states that it is {stated}")]
    OtherThanCertified {
        /// The identity that it states.
        stated: PeerIdentity,
        /// The identity in the certificate.
        found: PeerIdentity,
    },
    /// The other side dials from an address that its certificate does not name.
    #[error(
        "the certificate of the node that dials from {address} is not valid for that address{}: it names {names}",
        if *is_resolved { "" } else { ", as far as the name server has responded in time" }
    )]
    OtherSource {
        /// The source of the connection.
        address: IpAddr,
        /// The first hosts in the certificate.
        names: String,
        /// Whether all lookups of names have ended.
        is_resolved: bool,
    },
}

impl Refusal {
    /// The code to close the connection with. The text of the refusal is the reason of the close.
    #[must_use]
    pub const fn code(&self) -> CloseCode {
        match self {
            Self::ClientAtPeerPort | Self::PeerAtClientPort | Self::NoProtocol => {
                CloseCode::WrongPort
            }
            Self::NoIdentity(_) | Self::NoIntroduction => CloseCode::NoIdentity,
            Self::WrongCluster { .. } => CloseCode::WrongCluster,
            Self::WrongNode { .. } | Self::OurOwnName { .. } | Self::OtherThanCertified { .. } => {
                CloseCode::WrongNode
            }
            Self::OtherSource { .. } => CloseCode::Certificate,
            Self::NotANode { .. } => CloseCode::NotANode,
        }
    }

    /// Closes the connection with the code and the text of this refusal.
    pub fn close(&self, connection: &Connection) {
        connection.close(self.code().into(), self.to_string().as_bytes());
    }
}

/// Returns the identity of the other side of an accepted connection if it belongs to `cluster` and
/// may use a port for `port`: nodes may use both ports, clients only the port for clients.
///
/// # Errors
/// Why the connection must be refused. The caller closes it with [`Refusal::close`].
pub fn accepted_identity(
    connection: &Connection,
    port: Protocol,
    cluster: ClusterId,
) -> Result<PeerIdentity, Refusal> {
    check_protocol(connection, port)?;
    let found = peer_identity(connection)?;
    if found.cluster() != cluster {
        return Err(Refusal::WrongCluster { expected: cluster, found });
    }
    if port == Protocol::Peer && found.node().is_none() {
        return Err(Refusal::NotANode { found });
    }
    Ok(found)
}

/// Returns the dialled node if it belongs to `cluster` and is the expected one, if any is expected.
///
/// # Errors
/// Why the connection must not be used. The caller closes it with [`Refusal::close`].
pub fn dialled_identity(
    connection: &Connection,
    cluster: ClusterId,
    expected: Option<NodeId>,
) -> Result<NodeId, Refusal> {
    check_node(peer_identity(connection)?, cluster, expected)
}

/// Checks that an accepted connection has negotiated the protocol of its port.
pub(crate) fn check_protocol(connection: &Connection, port: Protocol) -> Result<(), Refusal> {
    match (port, negotiated_protocol(connection)) {
        (Protocol::Peer, Some(Protocol::Peer)) | (Protocol::Client, Some(Protocol::Client)) => {
            Ok(())
        }
        (Protocol::Peer, Some(Protocol::Client)) => Err(Refusal::ClientAtPeerPort),
        (Protocol::Client, Some(Protocol::Peer)) => Err(Refusal::PeerAtClientPort),
        (_, None) => Err(Refusal::NoProtocol),
    }
}

/// Returns the node if an identity is that of a node of `cluster`, and of the expected one if any is expected.
pub(crate) fn check_node(
    found: PeerIdentity,
    cluster: ClusterId,
    expected: Option<NodeId>,
) -> Result<NodeId, Refusal> {
    if found.cluster() != cluster {
        return Err(Refusal::WrongCluster { expected: cluster, found });
    }
    match (found.node(), expected) {
        (None, _) => Err(Refusal::NotANode { found }),
        (Some(node), Some(expected)) if node != expected => {
            Err(Refusal::WrongNode { expected, found })
        }
        (Some(node), _) => Ok(node),
    }
}
