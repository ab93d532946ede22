//! A process dials the peers with which it is not connected. At each refusal the two introduce themselves.

use std::time::Duration;

use raft_core::NodeId;

use super::{Dial, Network, NetworkEvent};

/// The longest pause between two dials, in milliseconds.
const PAUSE_MILLIS_MAX: u64 = 500;
/// In this time every peer has dialled.
pub(super) const REDIAL_TIME: Duration = Duration::from_millis(PAUSE_MILLIS_MAX * 5 / 4);

impl Network {
    /// `start` is the number of the process.
    pub(super) fn dial_soon(&self, node: NodeId, start: u64, dial: Dial) {
        let pause = match dial {
            Dial::Once => self.shared.millis(1..100),
            Dial::Again => self.shared.millis(PAUSE_MILLIS_MAX / 2..PAUSE_MILLIS_MAX),
        };
        self.add(self.shared.elapsed() + pause, NetworkEvent::Dials { node, start, dial });
    }

    pub(super) fn dial(&self, node: NodeId, start: u64, dial: Dial) {
        if self.start_of(node) != Some(start) {
            return;
        }
        let refused: Vec<_> = {
            let state = self.state();
            let is_cut =
                |peer| state.cuts.contains(&(node, peer)) || state.cuts.contains(&(peer, node));
            let reached = state.endpoints.peers_of(node).into_iter().filter(|&peer| !is_cut(peer));
            reached.filter_map(|peer| state.endpoints.refused_dial(node, peer)).collect()
        };
        for refused in refused {
            refused.introduce();
            refused.report();
        }
        if dial == Dial::Again {
            self.dial_soon(node, start, dial);
        }
    }
}
