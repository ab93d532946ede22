//! Compares the digests of this node's state with those of its leader, or of its followers.
//!
//! A follower sends the digests that its leader has not responded to, and again after a pause: messages get lost,
//! the leader may not have applied the entry yet, and one of an earlier release never responds. A leader that ends
//! a deferred digest after a follower responds by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{StateDigest, Transport};
use raft_core::{LogId, LogIndex, Node, NodeId, Timestamp};

use crate::mailbox::{Arrivals, DeferredDigest, Digests, HostMessage};
use crate::managed::view::OF_OUTPUTS;
use crate::observation::divergence::Divergence;
use crate::shared::Shared;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::driver::digests";

/// The digests that a node keeps. Members that are further apart compare nothing until they are closer.
const DIGESTS_MAX: usize = 64;

/// The pauses between messages without a response double from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The digests of this node, and what is known about those of its peers.
pub(super) struct DigestComparison {
    shared: Arc<Shared>,
    /// The latest ones, and that of the initial state.
    own: BTreeMap<LogIndex, StateDigest>,
    /// The index of a deferred one that has not ended.
    computing: Option<LogIndex>,
    /// The last leader that was known, which may be this node.
    leader: Option<NodeId>,
    /// The version of the membership.
    membership: LogIndex,
    /// That leader has responded to the digests up to here.
    responded_to: LogIndex,
    send_at: Timestamp,
    pause: Duration,
    /// The last index at which the digest of each peer was equal.
    equal_at: BTreeMap<NodeId, LogIndex>,
}

impl DigestComparison {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            own: BTreeMap::new(),
            computing: None,
            leader: None,
            membership: LogIndex::ZERO,
            responded_to: LogIndex::ZERO,
            send_at: Timestamp(0),
            pause: PAUSE_MIN,
            equal_at: BTreeMap::new(),
        }
    }

    /// When a follower repeats its digests.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let is_open = *self.own.last_key_value()?.0 > self.responded_to;
        (is_open && self.leader? != self.shared.identity.node).then_some(self.send_at)
    }

    /// Takes the digests of this node and of peers, and sends those that are due.
    pub(super) fn take(
        &mut self,
        arrivals: &mut Arrivals,
        now: Timestamp,
        core: &Node,
        transport: &dyn Transport,
    ) {
        self.forget_outdated(core);
        for (index, digest) in arrivals.digests.drain(..) {
            // A deferred digest of the state may have ended first, and shows more.
            if !(OF_OUTPUTS.contains(&digest.version) && self.own.contains_key(&index)) {
                self.add(index, digest);
            }
        }
        let send = |to, digests| {
            let _ = transport.send_to_host(to, HostMessage::Digests(digests).encode());
        };
        let leads = self.leader == Some(self.shared.identity.node);
        for deferred in arrivals.deferred_digests.drain(..) {
            let waiting = self.on_deferred(&deferred);
            arrivals.peer_digests.extend(waiting);
        }
        let applied = core.applied_index();
        let complete_to = self.computing.map_or(applied, |it| applied.min(it.previous()));
        for (from, Digests { leader_applied, digests }) in arrivals.peer_digests.drain(..) {
            match leader_applied {
                None if leads && self.shared.membership.known().membership.contains(from) => {
                    let leader_applied = Some(covered(&digests, complete_to));
                    send(from, Digests { leader_applied, digests: self.compare(from, &digests) });
                }
                Some(applied) if Some(from) == self.leader => {
                    self.compare(from, &digests);
                    self.responded_to = self.responded_to.max(applied);
                }
                None | Some(_) => {}
            }
        }
        if let Some(leader) = self.leader.filter(|_| !leads)
            && let Some(request) = self.due_request(now)
        {
            send(leader, request);
        }
    }

    /// Returns the requests of followers that have ended the same digest before this node.
    fn on_deferred(&mut self, deferred: &DeferredDigest) -> Vec<(NodeId, Digests)> {
        match *deferred {
            DeferredDigest::Begun(index) => {
                self.computing = Some(index);
                self.shared
                    .digests
                    .send_modify(|it| (it.requested, it.is_computing) = (index, true));
                Vec::new()
            }
            DeferredDigest::Ended(index, digest) if self.computing == Some(index) => {
                self.computing = None;
                let earlier = self.shared.digests.read(|it| it.by_index.get(&index).cloned());
                digest.into_iter().for_each(|digest| self.add(index, digest));
                self.shared.digests.send_modify(|it| it.is_computing = false);
                let request = |it| Digests { leader_applied: None, digests: vec![(index, it)] };
                let of_peers =
                    earlier.into_iter().flatten().filter(|it| it.0 != self.shared.identity.node);
                of_peers.map(|(peer, it)| (peer, request(it))).collect()
            }
            DeferredDigest::Ended(..) => Vec::new(),
        }
    }

    /// Makes a digest of this node or of a peer known to the host.
    fn publish(&self, node: NodeId, index: LogIndex, digest: StateDigest) {
        self.shared.digests.send_if_modified(|known| {
            let before = known.by_index.entry(index).or_default().insert(node, digest);
            if known.by_index.len() > DIGESTS_MAX {
                known.by_index.pop_first();
            }
            before != Some(digest)
        });
    }

    /// With another leader or other members the comparison begins again. A restore replaces the compared state.
    fn forget_outdated(&mut self, core: &Node) {
        let is_restored = core.restoring_to().is_some()
            && self.own.keys().chain(&self.computing).any(|&index| index < core.log_base().index);
        if is_restored {
            self.own = self.own.split_off(&core.log_base().index);
            self.computing = self.computing.filter(|&index| index >= core.log_base().index);
        }
        let leader = core.leader().or(self.leader);
        let membership = self.shared.membership.known().version;
        if is_restored || (leader, membership) != (self.leader, self.membership) {
            let (own, computing) = (std::mem::take(&mut self.own), self.computing);
            self.shared.digests.send_modify(|known| {
                let round = |digest| BTreeMap::from([(self.shared.identity.node, digest)]);
                known.by_index = own.iter().map(|(&index, &it)| (index, round(it))).collect();
                known.is_computing = computing.is_some();
            });
            *self =
                Self { own, computing, leader, membership, ..Self::new(Arc::clone(&self.shared)) };
            self.shared.divergences.send_if_modified(|known| !std::mem::take(known).is_empty());
        }
    }

    fn add(&mut self, index: LogIndex, digest: StateDigest) {
        self.own.insert(index, digest);
        self.publish(self.shared.identity.node, index, digest);
        if self.own.len() > DIGESTS_MAX
            && let Some((&oldest, _)) = self.own.range(LogId::FIRST_STATE.index.next()..).next()
        {
            self.own.remove(&oldest);
        }
        // The leader may have been ahead in its last response.
        self.responded_to = self.responded_to.min(index.previous());
        (self.send_at, self.pause) = (Timestamp(0), PAUSE_MIN);
    }

    fn due_request(&mut self, now: Timestamp) -> Option<Digests> {
        if now < self.send_at || *self.own.last_key_value()?.0 <= self.responded_to {
            return None;
        }
        self.send_at = now.after(self.pause);
        self.pause = PAUSE_MAX.min(self.pause * 2);
        let waiting = self.own.iter().filter(|&(&index, _)| index > self.responded_to);
        let digests = waiting.map(|(&index, &digest)| (index, digest)).collect();
        Some(Digests { leader_applied: None, digests })
    }

    /// Compares the digests of a peer, and returns those of this node for the same indexes.
    fn compare(
        &mut self,
        peer: NodeId,
        theirs: &[(LogIndex, StateDigest)],
    ) -> Vec<(LogIndex, StateDigest)> {
        let mut compared = Vec::new();
        for &(index, theirs) in theirs.iter().take(DIGESTS_MAX) {
            self.publish(peer, index, theirs);
            let Some(&own) = self.own.get(&index) else { continue };
            if own.version != theirs.version {
                continue;
            }
            compared.push((index, own));
            self.shared.counters.digests_compared.add(1);
            if own != theirs {
                self.on_different(peer, index);
            } else if !OF_OUTPUTS.contains(&own.version) {
                self.on_equal(peer, index);
            }
        }
        compared
    }

    fn on_equal(&mut self, peer: NodeId, index: LogIndex) {
        let equal_at = self.equal_at.entry(peer).or_insert(index);
        *equal_at = index.max(*equal_at);
        self.shared.divergences.send_if_modified(|known| {
            known.extract_if(.., |found| found.peer == peer && found.index <= index).count() > 0
        });
    }

    fn on_different(&self, peer: NodeId, index: LogIndex) {
        self.shared.counters.digests_differing.add(1);
        let equal_at = self.equal_at.get(&peer).copied().filter(|&equal_at| equal_at < index);
        self.shared.divergences.send_if_modified(|known| {
            let is_new = known.iter().all(|found| found.peer != peer);
            if is_new {
                let found = Divergence { peer, index, equal_at };
                tracing::error!(target: TARGET, "{found}");
                known.push(found);
            }
            is_new
        });
    }
}

/// How far a response reaches. The follower may have further digests by the time it arrives, and must not take those for compared.
fn covered(request: &[(LogIndex, StateDigest)], complete_to: LogIndex) -> LogIndex {
    request.iter().map(|it| it.0).max().unwrap_or_default().min(complete_to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_covers_no_more_than_its_request() {
        let request = [1, 4].map(|index| (LogIndex(index), StateDigest { version: 1, value: 0 }));
        assert_eq!([3, 6].map(|applied| covered(&request, LogIndex(applied)).get()), [3, 4]);
    }
}
