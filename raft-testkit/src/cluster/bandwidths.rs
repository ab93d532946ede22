//! Links with a limited bandwidth.

use std::time::Duration;

use raft_core::ports::{LogStore, StateMachine};
use raft_core::{NodeId, Timestamp, wire};

use super::sim_cluster::Cluster;
use crate::bandwidth::sent_at;
use crate::network::InFlight;
use crate::trace::record::RecordKind;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// From now on the link from `from` to `to` sends so many bytes a second; `None` ends that for later messages,
    /// which may overtake those that wait. The opposite direction is not affected.
    ///
    /// A message stays on the wire until the link has sent it, so time has to pass ([`Cluster::run_for`]), unless
    /// an action selects the message. What the link cannot begin within half a second is lost. A snapshot takes the
    /// time of its size, and holds up no message.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn bandwidth(&mut self, from: u64, to: u64, bytes_per_second: impl Into<Option<u64>>) {
        let (at, _) = (self.slot(from), self.slot(to));
        let link = (NodeId(from), NodeId(to));
        let action = if let Some(bytes) = bytes_per_second.into() {
            self.network.bandwidths.entry(link).or_default().0 = bytes;
            format!("{bytes} bytes a second to node {to}")
        } else {
            self.network.bandwidths.remove(&link);
            format!("any bandwidth to node {to}")
        };
        self.record_at(at, RecordKind::TestAction { action }, None);
    }

    /// Passes a message to its link. Returns when it arrives; `None` if it is lost.
    pub(super) fn arrival_of(&mut self, in_flight: &InFlight) -> Option<Timestamp> {
        let (message, now) = (&in_flight.message, self.now.since(Timestamp(0)));
        let Some((rate, free_at)) = self.network.bandwidths.get_mut(&(message.from, message.to))
        else {
            return Some(Timestamp(0));
        };
        let sent = if let Some(transfer) = &in_flight.transfer {
            sent_at(*rate, now, transfer.size_bytes, &mut Duration::default())
        } else {
            let mut frame = Vec::new();
            wire::encode(message, &mut frame);
            sent_at(*rate, now, frame.len() as u64, free_at)
        };
        Some(Timestamp(0).after(sent?))
    }

    /// When the next message arrives that its link still sends.
    pub(super) fn next_arrival(&self) -> Option<Timestamp> {
        self.network.wire.iter().map(|it| it.arrives_at).filter(|&at| at > self.now).min()
    }
}
