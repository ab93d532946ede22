//! Snapshots that arrive in chunks.

use raft_core::ports::{LogStore, StateMachine};
use raft_core::{NodeId, SendOutcome};

use super::sim_cluster::Cluster;
use crate::network::{InFlight, Transfer, slot_of};
use crate::reception::{Chunk, TransferId};
use crate::selector::Selector;
use crate::trace::record::{Loss, RecordKind};

/// The number of chunks in which the data of a snapshot is sent.
pub(super) const CHUNKS: usize = 4;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Sends the selected snapshots and passes the next quarter of the data of each to the host of its
    /// receiver. The message that installs the snapshot stays on the wire: [`Cluster::deliver`] passes
    /// the remaining data and then the message. Returns the number of chunks.
    ///
    /// If the message is lost before that, the connection was cut. The receiver keeps the data, and the
    /// next transfer of the same snapshot continues after it.
    ///
    /// # Panics
    /// If no snapshot matches.
    pub fn deliver_chunk(&mut self, selector: Selector) -> usize {
        let ids = self.ids_anywhere(&selector);
        let mut chunks = 0;
        for &id in &ids {
            self.send_id(id);
            chunks += usize::from(self.pass_chunk(id));
        }
        if chunks == 0 {
            self.require_any(&[], "deliver a chunk of", &selector);
        }
        chunks
    }

    /// Passes the next chunk of one snapshot on the wire. Returns whether the message installs a
    /// snapshot.
    pub(crate) fn pass_chunk(&mut self, id: u64) -> bool {
        let wire = &self.network.wire;
        let Some(in_flight) = wire.iter().find(|in_flight| in_flight.id == id) else {
            return false;
        };
        let Some(Transfer { snapshot, .. }) = &in_flight.transfer else { return false };
        let (in_flight, bytes_max) = (in_flight.clone(), snapshot.data.len().div_ceil(CHUNKS));
        #[cfg(feature = "nodes")]
        if self.is_whole() {
            self.pass_whole_chunk(&in_flight);
            return true;
        }
        let to = slot_of(in_flight.message.to);
        let received = match self.loss_of(&in_flight) {
            Some(why) => Err(why),
            None => self.receive_data(to, &in_flight, bytes_max),
        };
        match received {
            Ok(_) => self.snapshot_counts.chunks += 1,
            Err(why) => self.drop_id(id, why),
        }
        true
    }

    /// The host of the receiver takes data of a snapshot.
    fn receive_data(
        &mut self,
        to: usize,
        in_flight: &InFlight,
        bytes_max: usize,
    ) -> Result<(), Loss> {
        let Some(Transfer { snapshot, .. }) = &in_flight.transfer else { return Ok(()) };
        if snapshot.damaged {
            return Err(Loss::Damaged);
        }
        let received =
            self.nodes[to].receptions.receive(transfer_id(in_flight), snapshot, bytes_max);
        let Some(Chunk { offset, end, size, resumes }) = received else { return Err(Loss::Busy) };
        self.snapshot_counts.resumed += u64::from(resumes);
        // Data that arrives at once has only the record of its message.
        if (offset, end) != (0, size) && offset < end {
            let kind = RecordKind::SnapshotReceived {
                from: in_flight.message.from,
                last: snapshot.last,
                offset: offset as u64,
                end: end as u64,
                size: size as u64,
            };
            self.record_at(to, kind, in_flight.cause);
        }
        Ok(())
    }

    /// The host of the receiver takes the remaining data of a snapshot and makes it durable.
    pub(super) fn receive_snapshot(&mut self, to: usize, in_flight: &InFlight) -> Result<(), Loss> {
        let Some(Transfer { snapshot, .. }) = &in_flight.transfer else { return Ok(()) };
        #[cfg(feature = "nodes")]
        if self.is_whole() {
            return self.pass_whole_snapshot(in_flight);
        }
        self.receive_data(to, in_flight, usize::MAX)?;
        let node = &mut self.nodes[to];
        if let Some(data) = node.receptions.complete(transfer_id(in_flight)) {
            node.snapshots.publish(crate::snapshot::Snapshot { data, ..snapshot.clone() });
        }
        Ok(())
    }

    /// A node begins to send a snapshot. Checks that it sends the receiver no other one.
    pub(super) fn check_one_transfer(&mut self, at: usize, to: NodeId, record: u64) {
        let (sender, starts) = (self.nodes[at].id, self.nodes[at].starts);
        let all = self.network.wire.iter().chain(&self.network.outboxes[at]);
        let mut transfers = all.filter(|in_flight| {
            let is_of_process =
                in_flight.transfer.as_ref().is_some_and(|transfer| transfer.starts == Some(starts));
            is_of_process && (in_flight.message.from, in_flight.message.to) == (sender, to)
        });
        if let Some(earlier) = transfers.next() {
            self.checker.on_second_transfer(sender, to, earlier.cause.unwrap_or(record), record);
        }
    }

    /// A node has stopped: the snapshots that it has sent or received in part do not arrive.
    pub(super) fn break_transfers(&mut self, at: usize) {
        let is_open = |in_flight: &&InFlight| {
            let (from, to) = (slot_of(in_flight.message.from), slot_of(in_flight.message.to));
            let receiver = self.nodes.get(to);
            [from, to].contains(&at)
                && receiver.is_some_and(|receiver| receiver.receptions.is_open(in_flight.id))
        };
        let open: Vec<u64> = self.network.wire.iter().filter(is_open).map(|open| open.id).collect();
        for id in open {
            self.drop_id(id, Loss::CutOff);
        }
    }

    /// A transfer has ended: its receiver may take another one.
    pub(super) fn end_reception(&mut self, in_flight: &InFlight, outcome: SendOutcome) {
        if outcome == SendOutcome::Failed
            && let Some(receiver) = self.nodes.get_mut(slot_of(in_flight.message.to))
        {
            receiver.receptions.on_broken(in_flight.id);
        }
    }
}

const fn transfer_id(in_flight: &InFlight) -> TransferId {
    TransferId { message: in_flight.id, term: in_flight.message.term() }
}
