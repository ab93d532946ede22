//! Samples of the round-trip times to the peers.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use raft_core::NodeId;
use raft_server_node::{DurationHistogram, DurationRecorder, LongDurations};
use raft_transport_quic::PeerStatus;

/// The samples of each peer.
pub(super) type Samples = Vec<(NodeId, (DurationHistogram, LongDurations))>;

/// As in etcd, a sample is the smoothed estimate of a connection, and not the time of one message.
#[derive(Default, Debug)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<NodeId, DurationRecorder>>);

impl RoundTrips {
    /// Takes a sample of each connected peer, and forgets those that are no peers any more.
    pub(super) fn sample(&self, peers: &[PeerStatus]) -> Samples {
        let mut recorders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recorders.retain(|node, _| peers.iter().any(|peer| peer.node == *node));
        let sample = |peer: &PeerStatus| {
            let recorder = recorders.entry(peer.node).or_default();
            peer.rtt.into_iter().for_each(|time| recorder.record(time));
            (peer.node, recorder.values())
        };
        peers.iter().map(sample).collect()
    }
}
