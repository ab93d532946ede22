//! Offers of snapshots that arrive late, and more than once.

use raft_core::NodeId;
use raft_core::ports::SnapshotOffer;

use super::Network;

/// The offers of so many snapshots arrive again.
const SNAPSHOTS_MAX: usize = 4;

impl Network {
    /// An offer is sent. It may arrive at any later time, also if its transfer fails.
    pub(super) fn keep_offer(&self, offer: &SnapshotOffer) {
        self.state().offers.entry(offer.message.to).or_default().insert(offer.last, offer.clone());
    }

    /// The offers of the latest snapshots that were sent to a node arrive, if their links are connected.
    pub(in crate::node_swarm) fn deliver_late_offers(&self, to: NodeId) {
        let (Some(start), Some(inbox)) = (self.start_of(to), self.inbox(to)) else { return };
        for offer in self.latest_offers(to) {
            let from = offer.message.from;
            if self.connected(from, to, start) {
                self.shared.count(|count| count.inputs.offered_late += 1);
                // The sender has ended the transfer, so no data follows.
                drop(inbox.snapshot_offered(from, &offer));
            }
        }
    }

    fn latest_offers(&self, to: NodeId) -> Vec<SnapshotOffer> {
        let state = self.state();
        let Some(offers) = state.offers.get(&to) else { return Vec::new() };
        offers.values().rev().take(SNAPSHOTS_MAX).cloned().collect()
    }
}
