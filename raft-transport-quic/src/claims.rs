//! Compares what two nodes state about each other in their hellos.

use raft_core::ports::PeerRefusal;
use raft_core::{Incarnation, LogId, NodeId};

use crate::close::CloseCode;
use crate::hello::Claims;
use crate::peer::Peer;
use crate::shared::Shared;

/// Why the claims in the hello of a peer lead to a refusal. The text is for the logs of both sides.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ClaimsRefusal {
    #[error(
        "node {node} is not among the peers of node {refused_by}; check the members of the cluster"
    )]
    NotAPeer { node: NodeId, refused_by: NodeId },
    #[error(
        "node {node} is admitted with incarnation {admitted}, and this is incarnation {found}: its \
         data directory was created anew"
    )]
    PeerNotAdmitted { node: NodeId, admitted: Incarnation, found: Incarnation },
    #[error(
        "node {node} is admitted by node {peer} with incarnation {admitted}, and this is \
         incarnation {own}: its data directory was created anew"
    )]
    NotAdmittedByPeer { node: NodeId, peer: NodeId, admitted: Incarnation, own: Incarnation },
    #[error(
        "nodes {own} and {peer} were bootstrapped with different memberships, or the cluster was \
         recovered without one of them (fingerprints {ours:016x} and {theirs:016x})"
    )]
    OtherBootstrap { own: NodeId, peer: NodeId, ours: u64, theirs: u64 },
    #[error(
        "node {node} runs release 0.1.2 or an earlier one, which cannot read the log of this cluster: upgrade it"
    )]
    EarlierRelease { node: NodeId },
}

impl ClaimsRefusal {
    /// The code to close the connection with.
    pub(crate) const fn code(&self) -> CloseCode {
        match self {
            Self::NotAPeer { .. } => CloseCode::NotAPeer,
            Self::PeerNotAdmitted { .. } => CloseCode::WrongIncarnation,
            Self::NotAdmittedByPeer { .. } => CloseCode::NotAdmitted,
            Self::OtherBootstrap { .. } => CloseCode::OtherBootstrap,
            Self::EarlierRelease { .. } => CloseCode::Version,
        }
    }

    /// The refusal of this node by the peer; `None` if this node refuses the peer.
    pub(crate) const fn refusal_by_peer(&self) -> Option<PeerRefusal> {
        match self {
            Self::NotAPeer { .. } | Self::PeerNotAdmitted { .. } | Self::EarlierRelease { .. } => {
                None
            }
            Self::NotAdmittedByPeer { .. } => Some(PeerRefusal::WrongIncarnation),
            Self::OtherBootstrap { .. } => Some(PeerRefusal::OtherBootstrap),
        }
    }
}

/// The claims in the hellos to this peer.
pub(crate) fn ours(shared: &Shared, peer: &Peer) -> Claims {
    let versions = shared.membership_versions();
    Claims {
        incarnation: shared.config.incarnation,
        // The peer takes it as that of a committed configuration.
        admitted: peer.admitted().filter(|_| !versions.may_be_replaced()),
        bootstrap_fingerprint: shared.bootstrap_fingerprint(),
        membership_version: versions.stated(),
    }
}

/// Compares the claims of a peer with those of this node.
///
/// Of two nodes, only the one with the later configuration knows which nodes and incarnations are
/// admitted. A configuration of this node that is not committed may not be the later one.
///
/// # Errors
/// When the peer is not in the set, or both sides state a value and the values differ.
pub(crate) fn check(
    shared: &Shared,
    peer: &Peer,
    theirs: &Claims,
    introduction: Option<&[u8]>,
) -> Result<(), ClaimsRefusal> {
    let (config, ours) = (&shared.config, ours(shared, peer));
    if introduction.is_none() && shared.inbox.refuses_earlier_releases() {
        return Err(ClaimsRefusal::EarlierRelease { node: peer.node });
    }
    if let (Some(ours), Some(theirs)) = (ours.bootstrap_fingerprint, theirs.bootstrap_fingerprint)
        && ours != theirs
        && !introduction.is_some_and(|it| shared.inbox.accepts_other_bootstrap(it))
    {
        let (own, peer) = (config.node, peer.node);
        return Err(ClaimsRefusal::OtherBootstrap { own, peer, ours, theirs });
    }
    let ours_is_later = ours.membership_version > theirs.membership_version;
    let versions = shared.membership_versions();
    let may_be_later = versions.may_lack(theirs.membership_version);
    // A founder learns from any node that it has lost its data.
    let is_lost = ours.membership_version <= Some(LogId::FIRST_STATE.index)
        && !ours_is_later
        && theirs.admitted.zip(ours.incarnation).is_some_and(|(admitted, own)| admitted != own);
    if !peer.is_in_set() && !is_lost && !versions.accepts_outsider(theirs.membership_version) {
        return Err(ClaimsRefusal::NotAPeer { node: peer.node, refused_by: config.node });
    }
    if let (Some(admitted), Some(found)) = (peer.admitted(), theirs.incarnation)
        && admitted != found
        && !may_be_later
    {
        return Err(ClaimsRefusal::PeerNotAdmitted { node: peer.node, admitted, found });
    }
    if let (Some(admitted), Some(own)) = (theirs.admitted, ours.incarnation)
        && admitted != own
        && !ours_is_later
    {
        let (node, peer) = (config.node, peer.node);
        return Err(ClaimsRefusal::NotAdmittedByPeer { node, peer, admitted, own });
    }
    Ok(())
}
