//! The transport of messages between nodes.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::pin::Pin;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::bootstrap_fingerprint::BootstrapFingerprint;
use super::membership_versions::MembershipVersions;
use super::snapshot_transfer::{
    SnapshotOffer, SnapshotOutcome, SnapshotRefusal, SnapshotResponse, SnapshotTransfer,
};
use crate::message::Message;
use crate::types::{Incarnation, LogIndex, NodeId};

/// The address of a peer, and the incarnation under which it is admitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    /// The peer.
    pub node: NodeId,
    /// Its address in the notation of the transport (`host:port` for QUIC).
    pub address: String,
    /// The incarnation under which the peer is accepted; `None` accepts every incarnation. See
    /// [`Transport::set_peers`] for the exception.
    pub incarnation: Option<Incarnation>,
}

impl PeerAddress {
    /// The address of a peer that is accepted under every incarnation.
    pub fn new(node: NodeId, address: impl Into<String>) -> Self {
        Self { node, address: address.into(), incarnation: None }
    }
}

/// Why two nodes use no connection although both are reachable. The order of the variants is part of its
/// serde form.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PeerRefusal {
    /// This node is not in the peer set of the other node.
    NotAPeer,
    /// The other node admits another incarnation of this node: the data directory of this node
    /// was created anew, and the membership has not been changed accordingly.
    WrongIncarnation,
    /// The two nodes were bootstrapped with different memberships.
    OtherBootstrap,
    /// The two nodes support no common version of the transport's protocol.
    Version,
    /// The two nodes belong to different histories: each bootstrap, restore and recovery begins one.
    OtherHistory,
}

/// Why a connection was lost, or could not be established. The order of the variants is part of its serde form.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ConnectionFailure {
    /// One of the two nodes refuses the other, for example because of a certificate.
    Refused,
    /// The peer has closed the connection, because it stops.
    Stopped,
    /// The peer has not closed the connection, and its machine reports that the port is closed.
    PortClosed,
    /// Anything else, such as a timeout.
    Other,
}

/// Which of two nodes has begun a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialler {
    /// This node, so the other one runs at the address that this node has for it.
    ThisNode,
    /// The other node, which may run anywhere: on a copy of a member's data, for example.
    Peer,
}

/// The length of the longest payload of [`Transport::send_to_host`].
pub const HOST_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// The length of the longest [`Inbox::introduction`].
pub const INTRODUCTION_BYTES_MAX: usize = 768;

/// Why a host message was not sent. It certainly does not arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotSent {
    /// The transport or the release of the peer has no host messages, or none of this length.
    #[error("the transport or the peer does not support this host message")]
    Unsupported,
    /// There is no connection to the peer, or too much waits for it. Try again later.
    #[error("the peer cannot be reached")]
    Unreachable,
}

/// Sends messages to peers. The thread that steps the node calls it.
///
/// A transport that wraps another one forwards every method. Any other may list some in [`without!`](crate::without).
pub trait Transport: Send + Sync + 'static {
    /// Sends a message to `message.to`. Never blocks. May drop the message without a report, but
    /// delivers none incomplete or altered. Messages of one kind between two nodes keep their order
    /// for the lifetime of a connection.
    ///
    /// What waits for a peer is bounded, by 256 MiB at most. To a connected peer, a burst of 10,000 messages or
    /// 8 MiB is not dropped.
    fn send(&self, message: Message);

    /// As [`send`](Self::send), for a message whose receiver needs none of those before it. It keeps
    /// its order among urgent messages only, and should not wait behind the others. The default sends
    /// it like them.
    fn send_urgent(&self, message: Message) {
        self.send(message);
    }

    /// Sends a host message: bytes for the host of a peer ([`Inbox::deliver_from_host`]), which no core
    /// sees. Never blocks. It arrives unaltered and **at most once**, in any order with others.
    ///
    /// # Errors
    /// When it is known at once that the message does not arrive. Without host messages, state digests are not compared.
    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent>;

    /// Replaces the set of peers: the nodes that are connected. Connections to other nodes are closed,
    /// with one exception. The transport connects to each peer without waiting for a message, and tries
    /// again until it succeeds.
    ///
    /// `membership_version` is the index of the configuration that the set follows from; `None` if
    /// the log of this node has no configuration. Nodes state it to each other when they connect. A
    /// node that may have a configuration that this node lacks is accepted although it is not in the
    /// set ([`MembershipVersions::accepts_outsider`]) or is listed with another incarnation
    /// ([`MembershipVersions::may_lack`]): it may be the leader that has what this node lacks, the
    /// configuration in which it leads included (thesis §4.1). For the same reason this node is not
    /// refused by the set of such a node. Messages to a node that has connected and is accepted reach it,
    /// although the set has no address of it or a wrong one: that leader needs the responses.
    ///
    /// A transport may ignore incarnations, because the core checks those of each message.
    ///
    /// A host that knows which configurations are committed calls
    /// [`set_peers_of`](Self::set_peers_of).
    ///
    /// May be called at any time. A changed address replaces the connection to that peer; messages
    /// in flight on it may be lost. In a transport that compares incarnations, a changed one closes
    /// the connection to a peer that has another one. The connections of all other peers are not affected.
    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>);

    /// As [`set_peers`](Self::set_peers), with the last committed configuration. With it a transport
    /// refuses exactly those nodes that have nothing that this node lacks. Called again once the
    /// configuration in force is committed. A transport that refuses nobody passes `versions.stated()` to `set_peers`.
    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions);

    /// Sets the addresses that the host knows beside those of the peer set. A peer that does not respond at its address
    /// in the set is dialled at this one too: members that have moved need a leader to change their addresses in the log.
    /// The default ignores them.
    ///
    /// A transport that wraps another one passes on this method and the next three.
    fn set_further_addresses(&self, peers: &[PeerAddress]) {
        let _ = peers;
    }

    /// Names the peers of the set that are no members any more, and stay only to learn of their removal. They are
    /// expected to stop, so the loss of their connections needs no warning. The default ignores them.
    fn set_removed_peers(&self, peers: &[NodeId]) {
        let _ = peers;
    }

    /// The address at which it listens. The default is none.
    fn local_address(&self) -> Option<SocketAddr> {
        None
    }

    /// The peers of the set without a connection, each with the reason why the last one was lost or the last attempt failed.
    /// For explanations; any thread may call it. The default names none.
    fn unconnected_peers(&self) -> Vec<(NodeId, Option<String>)> {
        Vec::new()
    }

    /// When the certificate of this node expires, in seconds since 1970. `None` if it has none.
    fn certificate_expiry(&self) -> Option<u64>;

    /// Starts to send the data of a snapshot to the peer `transfer.offer.message.to`, beside the
    /// messages, which it neither delays nor blocks. Never blocks. A transfer to the same peer that
    /// is in progress is cancelled.
    ///
    /// It reads at most 32 MiB ahead of the receiving host. The transfer breaks when the peer leaves the
    /// set or cannot be reached.
    ///
    /// The host learns the end from
    /// [`OutgoingSnapshot::ended`](super::OutgoingSnapshot::ended). The default supports no
    /// transfers.
    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        transfer.data.ended(SnapshotOutcome::Unsupported);
    }

    /// Cancels the transfer to this peer, if one is in progress. Never blocks.
    fn cancel_snapshot(&self, to: NodeId) {
        let _ = to;
    }

    /// The length of the longest [encoded](crate::wire::encode) message that it delivers, in bytes;
    /// `None` without a limit. Pass it to
    /// [`Config::check_transport`](crate::Config::check_transport) before the node starts.
    fn message_bytes_max(&self) -> Option<u64>;

    /// How long it takes at most until the peers that dial a node reach it after its start. A node that begins a cluster
    /// implicitly listens for this long before it campaigns. Zero is only for a transport whose peers
    /// reach it at once.
    fn redial_time(&self) -> Duration;

    /// The node has stopped. Ends once another transport can take the place of this one: its address is free, and
    /// it holds no data of a snapshot. The default ends at once; a transport that wraps another one passes it on.
    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the transport")]
impl<T: Transport + ?Sized> Transport for Arc<T> {
    fn send(&self, message: Message) {
        T::send(self, message);
    }

    fn send_urgent(&self, message: Message) {
        T::send_urgent(self, message);
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        T::send_to_host(self, to, payload)
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        T::set_peers(self, peers, membership_version);
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        T::set_peers_of(self, peers, versions);
    }

    fn set_further_addresses(&self, peers: &[PeerAddress]) {
        T::set_further_addresses(self, peers);
    }

    fn set_removed_peers(&self, peers: &[NodeId]) {
        T::set_removed_peers(self, peers);
    }

    fn local_address(&self) -> Option<SocketAddr> {
        T::local_address(self)
    }

    fn unconnected_peers(&self) -> Vec<(NodeId, Option<String>)> {
        T::unconnected_peers(self)
    }

    fn certificate_expiry(&self) -> Option<u64> {
        T::certificate_expiry(self)
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        T::send_snapshot(self, transfer);
    }

    fn cancel_snapshot(&self, to: NodeId) {
        T::cancel_snapshot(self, to);
    }

    fn message_bytes_max(&self) -> Option<u64> {
        T::message_bytes_max(self)
    }

    fn redial_time(&self) -> Duration {
        T::redial_time(self)
    }

    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        T::free_resources(self)
    }
}

/// Receives messages from a transport. Several threads of the transport call it at the same time.
///
/// An inbox that wraps another one forwards every method. Any other may list some in [`without!`](crate::without).
pub trait Inbox: Send + Sync + 'static {
    /// Takes a message whose sender is authenticated as `message.from`. Never blocks; a full inbox
    /// drops the message.
    fn deliver(&self, message: Message);

    /// Takes a host message of the peer `from`, which is authenticated ([`Transport::send_to_host`]). Never
    /// blocks.
    fn deliver_from_host(&self, from: NodeId, payload: Bytes);

    /// The transport has lost its connection to a peer or cannot establish one. Called once for
    /// each loss, not for each message.
    fn peer_unreachable(&self, peer: NodeId);

    /// A peer refuses this node for a reason that only an operator or a change of the membership
    /// removes. `reason` is a text for logs; for another incarnation it names the admitted one.
    /// Called once for each change of the refusal, and again after a connection was in use. A transport
    /// need not call it; the node then cannot tell its operator why it has no peers.
    fn refused_by_peer(&self, peer: NodeId, refusal: PeerRefusal, reason: &str) {
        let _ = (peer, refusal, reason);
    }

    /// Says why a connection was lost or a dial has failed, for the [flight recorder](crate::recording) only. Never blocks. A
    /// transport need not call it. The default ignores it; an inbox that wraps another one passes it on.
    fn connection_failed(&self, peer: NodeId, failure: ConnectionFailure, reason: &str) {
        let _ = (peer, failure, reason);
    }

    /// The peer `from`, which is authenticated, offers the data of a snapshot. Called on a thread
    /// that may block. A peer offers at most one snapshot at a time: the call begins after the
    /// earlier [`IncomingSnapshot`](super::IncomingSnapshot) of that peer was dropped. The default
    /// refuses every snapshot.
    fn snapshot_offered(&self, from: NodeId, offer: &SnapshotOffer) -> SnapshotResponse {
        let _ = (from, offer);
        let reason = String::from("this node takes no snapshots");
        SnapshotResponse::Refuse(SnapshotRefusal::Failed(reason))
    }

    /// The fingerprint of this node, which does not change while it runs. A transport that compares fingerprints
    /// asks when it starts, unless its own configuration has one. It connects no two nodes whose fingerprints
    /// differ, and reports [`PeerRefusal::OtherBootstrap`] at both. `None` is not compared.
    fn bootstrap_fingerprint(&self) -> Option<BootstrapFingerprint>;

    /// What this node tells the node `to` about itself although one of them refuses the other: at most
    /// [`INTRODUCTION_BYTES_MAX`], which no transport reads. A transport that refuses peers passes it to
    /// [`deliver_introduction`](Self::deliver_introduction) there, in both directions, with each refusal. Without that, a node
    /// does not learn from such a peer that it was removed, has lost its data, or was left behind by a recovery.
    fn introduction(&self, to: NodeId) -> Option<Bytes>;

    /// Takes the [introduction](Self::introduction) of a node that is authenticated as peers are. It may be of another
    /// cluster. Never blocks.
    fn deliver_introduction(&self, from: NodeId, introduction: Bytes, dialler: Dialler);

    /// Whether the node with this introduction is connected although its fingerprint differs. The default is `false`.
    fn accepts_other_bootstrap(&self, introduction: &[u8]) -> bool {
        let _ = introduction;
        false
    }

    /// Whether peers of release 0.1.2 and earlier are refused. A transport that recognises them tells them to upgrade. The
    /// default is `false`.
    fn refuses_earlier_releases(&self) -> bool {
        false
    }

    /// Takes several messages that arrived together. Override it to wake the host once for all.
    fn deliver_all(&self, messages: Vec<Message>) {
        for message in messages {
            self.deliver(message);
        }
    }
}
