//! What the introductions of its peers prove about a node: that it has lost its data, has to yield, was left behind, or
//! was removed.

use std::collections::BTreeMap;

use raft_core::{Incarnation, LogIndex, Node, NodeId};

use super::gate::Gate;
use super::introduction::Introduction;
use super::own::{Own, address_in, has_no_commands};
use super::standing::Standing;
use crate::history::record::HistoryId;
use crate::history::{Conflict, LeftBehind, Removal, Yielded};

#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The peers that have known an earlier incarnation of this founder. One counts until it has lost its own data: the
    /// admission or the removal of this node must not let it campaign with the membership of its bootstrap.
    witnesses: BTreeMap<NodeId, Option<Incarnation>>,
    /// The last membership of the log that names this node. A compaction may have removed it.
    named_at: Option<LogIndex>,
    pub(super) removal: Option<Removal>,
}

/// What follows for the history of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// It was begun on purpose, with a new token.
    Established,
    Yields(Yielded),
}

impl Evidence {
    /// Whether this node must not take part in a first election.
    pub(super) fn has_lost_data(&self) -> bool {
        !self.witnesses.is_empty()
    }

    /// A peer without introductions admits another incarnation of this node.
    pub(super) fn on_refused(&mut self, peer: NodeId, own: &Own) {
        if own.description.is_unused {
            self.witnesses.entry(peer).or_default();
        }
    }

    /// Called after each change of this node or of an introduction.
    pub(super) fn weigh(&mut self, own: &Own, gate: &Gate, core: &Node) -> Option<Verdict> {
        self.weigh_removal(own, gate, core);
        let (this, mut verdict) = (&own.description, None);
        for (peer, standing) in gate.introduced() {
            let (node, incarnation) = (peer.sender.node, peer.sender.incarnation);
            let is_wiped = |witness: &Option<Incarnation>| {
                let is_unused = peer.sender.is_unused;
                witness.map_or(is_unused, |it| it < incarnation || it != incarnation && is_unused)
            };
            if self.witnesses.get(&node).is_some_and(is_wiped)
                && peer.sender.cluster == this.cluster
            {
                self.witnesses.remove(&node);
            }
            if this.is_established || !knows_as_member(peer, own) {
                continue;
            }
            if this.token.zip(peer.sender.token).is_some_and(|(ours, theirs)| ours != theirs) {
                verdict = verdict.or(Some(Verdict::Established));
            } else if let Some(id) = own.id().filter(|_| this.is_bound) {
                if matches!(
                    standing,
                    Standing::Refused(Conflict::OtherHistory(_) | Conflict::OtherOrigin)
                ) {
                    verdict = Some(Verdict::Yields(Yielded { history: HistoryId(id), peer: node }));
                }
            } else {
                self.witnesses.insert(node, Some(incarnation));
            }
        }
        if self.has_lost_data() {
            let is_founder = own.in_force.1.contains(this.node) && has_no_commands(core);
            if !is_founder || this.is_bound || this.is_pinned || this.is_established {
                self.witnesses.clear();
            }
        }
        // An old machine with another token does not outweigh the cluster that knows this node.
        let is_known = self.witnesses.values().any(Option::is_some);
        verdict.filter(|&it| it != Verdict::Established || !is_known)
    }

    fn weigh_removal(&mut self, own: &Own, gate: &Gate, core: &Node) {
        let (node, incarnation) = (own.description.node, own.description.incarnation);
        let names = |pinned: Option<Incarnation>| pinned.is_none_or(|it| it == incarnation);
        let mut memberships =
            std::iter::successors(core.membership_at(own.in_force.0), |&(version, _)| {
                (version > LogIndex::ZERO).then(|| core.membership_at(version.previous()))?
            });
        if let Some((version, last)) = memberships.find(|(_, membership)| membership.contains(node))
        {
            self.named_at = names(last.incarnation(node)).then_some(version);
        }
        let peers =
            || gate.introduced().filter(|&(peer, standing)| is_same_history(own, peer, standing));
        let without = || peers().map(|it| it.0).filter(|peer| peer.receiver.member.is_none());
        let of_own = own.committed.as_ref().filter(|it| !it.1.contains(node)).map(|it| it.0);
        let lacking = without().filter_map(|peer| peer.receiver.committed).chain(of_own).max();

        // A leader that has announced an addition may be gone for good, and another entry committed in its place.
        let committed = without().map(|peer| peer.position.commit).max();
        let is_replaced = |version| lacking <= Some(version) && Some(version) <= committed;
        let named = peers().filter_map(|(peer, _)| peer.receiver.in_force);
        let named = named.filter(|it| names(it.1) && !is_replaced(it.0));
        let named_at = named.map(|it| it.0).chain(self.named_at).max();
        // The first proof stays while it holds: a caller names it.
        let first = self.removal.map(|it| it.version).filter(|&version| Some(version) <= lacking);
        let mut versions = [first, lacking].into_iter().flatten();
        let proof = versions.find(|&version| named_at.is_some_and(|it| it < version));
        self.removal = proof.map(|version| Removal { version, incarnation });
    }
}

/// Whether this peer is a member that a recovery has taken into a later history. A node that joins such a history replays the
/// earlier one first, and is pinned only afterwards.
pub(super) fn left_behind_by(peer: &Introduction, own: &Own) -> Option<LeftBehind> {
    let (this, theirs, id) = (&own.description, &peer.sender, own.id()?);
    let is_member = own.committed.as_ref().is_some_and(|it| it.1.contains(theirs.node));
    (this.is_pinned && is_member && theirs.cluster == this.cluster && theirs.was_recovered_from(id))
        .then_some(LeftBehind { history: HistoryId(id), peer: theirs.node })
}

/// Whether a committed membership of the peer has an earlier incarnation of this node. Any incarnation counts for a founder that
/// would begin alone: it was added to that cluster. In another cluster the node has another id, and is known by its address.
fn knows_as_member(peer: &Introduction, own: &Own) -> bool {
    let (this, founders) = (&own.description, &own.in_force.1);
    let is_added = this.is_unused
        && peer.sender.is_bound
        && !founders.contains(peer.sender.node)
        && founders.is_quorum(|voter| voter == this.node);
    // The numbers come from clocks. So their order decides only if each of the two knows another incarnation of the other.
    let is_mutual =
        founders.incarnation(peer.sender.node).is_some_and(|it| it != peer.sender.incarnation);
    let is_earlier = |it| it < this.incarnation || it != this.incarnation && !is_mutual;
    peer.receiver.member.is_some_and(|member| {
        let has_address =
            member.address.is_some() && member.address == address_in(founders, this.node);
        (is_added || member.incarnation.is_some_and(is_earlier))
            && (peer.sender.cluster == this.cluster || has_address)
    })
}

/// For a member of release 0.1.2 all that is known is that nothing tells the two apart. A founder before its first leader may be
/// one of another installation.
fn is_same_history(own: &Own, peer: &Introduction, standing: &Standing) -> bool {
    let theirs = peer.sender.history.as_ref().map(|history| history.id);
    match own.id() {
        Some(id) => {
            theirs == Some(id)
                || *standing == Standing::Equal
                    && !own.description.is_pinned
                    && own.description.is_bound
        }
        None if own.is_strict => false,
        None if own.description.origin.is_some()
            && (own.description.is_unused || theirs.is_some()) =>
        {
            false
        }
        None => *standing == Standing::Equal && !peer.refuses,
    }
}
