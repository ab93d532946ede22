//! Transfers of snapshots between whole nodes.
//!
//! The message that installs a snapshot stands for the transfer: first for its offer, then for the data that has
//! not arrived. Data is read from the sender when it arrives.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::ports::{
    LogStore, SnapshotOffer, SnapshotOutcome, SnapshotRefusal, SnapshotTransfer, StateMachine,
};
use raft_core::{NodeId, SendOutcome};

use crate::cluster::chunks::CHUNKS;
use crate::cluster::sim_cluster::Cluster;
use crate::network::{InFlight, Transfer, slot_of};
use crate::simulation::Reception;
use crate::snapshot::Snapshot;
use crate::trace::record::{Loss, RecordKind};
use crate::whole_node::OpenTransfer;

/// The sender and the receiver of a transfer.
type Ends = (NodeId, NodeId);

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Puts the offer into the outbox of its sender.
    pub(super) fn open_transfer(&mut self, at: usize, transfer: SnapshotTransfer) {
        let SnapshotTransfer { offer, data, .. } = transfer;
        let (from, to, record) = (self.nodes[at].id, offer.message.to, self.last_step(at));
        self.check_one_transfer(at, to, record);
        let snapshot =
            Snapshot { last: offer.last, data: Bytes::new(), commands: None, damaged: false };
        let transfer = Transfer {
            snapshot,
            size_bytes: offer.size_bytes,
            starts: Some(self.nodes[at].starts),
        };
        let id = self.network.emit_snapshot(offer.message.clone(), transfer, record);
        let open = OpenTransfer { from, to, data, reception: None, outcome: None };
        self.whole().transfers().insert(id, open);
        self.whole_mut().offers.insert((from, offer.last), offer);
    }

    /// Passes the offer unless the receiver has accepted it, and then the next chunk.
    pub(in crate::cluster) fn pass_whole_chunk(&mut self, in_flight: &InFlight) {
        let passed =
            self.loss_of(in_flight).map_or_else(|| self.pass_data(in_flight, CHUNKS as u64), Err);
        match passed {
            Ok(true) => self.arrive_complete(in_flight),
            Ok(false) => self.settle_whole(),
            Err(why) => self.drop_id(in_flight.id, why),
        }
    }

    /// Passes the offer unless the receiver has accepted it, and then all remaining data.
    pub(in crate::cluster) fn pass_whole_snapshot(
        &mut self,
        in_flight: &InFlight,
    ) -> Result<(), Loss> {
        if self.pass_data(in_flight, 1)? {
            return Ok(());
        }
        let runtime = self.whole().executor.runtime();
        let _context = runtime.enter();
        let mut transfers = self.whole().transfers();
        let open = transfers.get_mut(&in_flight.id).ok_or(Loss::CutOff)?;
        let outcome = open.reception.take().ok_or(Loss::CutOff)?.finish();
        if outcome == SnapshotOutcome::Accepted { Ok(()) } else { Err(on_ended(open, outcome)) }
    }

    /// The message of a transfer has arrived or is lost. The sender learns that, if it still waits.
    pub(in crate::cluster) fn close_transfer(&mut self, id: u64, outcome: SendOutcome) {
        let Some(open) = self.whole().transfers().remove(&id) else { return };
        let OpenTransfer { to, data, reception, outcome: known, .. } = open;
        if let Some(SnapshotOutcome::Refused(refusal)) = &known {
            let (why, lost) = (refusal.to_string(), self.recorder.last());
            self.record_at(slot_of(to), RecordKind::MessageRefused { why }, Some(lost));
        }
        let offset = reception.map_or(0, |reception| reception.offset);
        data.ended(known.unwrap_or_else(|| match outcome {
            SendOutcome::Delivered => SnapshotOutcome::Accepted,
            SendOutcome::Failed => {
                SnapshotOutcome::Broken { offset, reason: "it was lost".to_owned() }
            }
        }));
        self.settle_whole();
    }

    /// Ends these transfers for their senders. An offer that is on the wire or held may still arrive.
    pub(super) fn cancel_transfers(&mut self, is_selected: impl Fn(Ends) -> bool) {
        let mut transfers = self.whole().transfers();
        let all = std::mem::take(&mut *transfers).into_iter();
        let (cancelled, kept): (BTreeMap<_, _>, _) =
            all.partition(|(_, open)| is_selected((open.from, open.to)));
        *transfers = kept;
        drop(transfers);
        for (id, OpenTransfer { from, data, reception, .. }) in cancelled {
            let mut outbox = self.network.outboxes[slot_of(from)].iter();
            let is_lost = reception.is_some() || outbox.any(|next| next.id == id && !next.held);
            drop(reception);
            data.ended(SnapshotOutcome::Cancelled);
            if is_lost {
                self.drop_id(id, Loss::CutOff);
            } else if let Some(transfer) =
                self.in_flight_mut(id).and_then(|next| next.transfer.as_mut())
            {
                transfer.starts = None;
            }
        }
    }

    /// Breaks those of these transfers whose offers were accepted.
    pub(super) fn break_receptions(&mut self, is_selected: impl Fn(Ends) -> bool) {
        let is_broken =
            |open: &OpenTransfer| open.reception.is_some() && is_selected((open.from, open.to));
        let transfers = self.whole().transfers();
        let ids: Vec<u64> =
            transfers.iter().filter(|(_, open)| is_broken(open)).map(|(&id, _)| id).collect();
        drop(transfers);
        for id in ids {
            self.drop_id(id, Loss::CutOff);
        }
    }

    /// The receiver has the snapshot already, and has taken the message with the offer.
    fn arrive_complete(&mut self, in_flight: &InFlight) {
        self.network.take(in_flight.id);
        self.pass_to_inbox(slot_of(in_flight.message.to), in_flight);
    }

    /// Passes one of so many parts of the data. Returns whether the receiver needs none.
    fn pass_data(&mut self, in_flight: &InFlight, parts: u64) -> Result<bool, Loss> {
        let Some(Transfer { snapshot, .. }) = &in_flight.transfer else { return Ok(true) };
        let (from, to) = (in_flight.as_sent().from, in_flight.message.to);
        let sent = self.whole().offers.get(&(from, snapshot.last)).ok_or(Loss::CutOff)?;
        let offer = SnapshotOffer { message: in_flight.message.clone(), ..sent.clone() };
        let transfers = self.whole().transfers();
        let is_accepted = transfers.get(&in_flight.id).is_some_and(|open| open.reception.is_some());
        drop(transfers);
        if !is_accepted && self.pass_offer(in_flight.id, (from, to), &offer)? {
            return Ok(true);
        }
        let runtime = self.whole().executor.runtime();
        let _context = runtime.enter();
        let mut transfers = self.whole().transfers();
        let open = transfers.get_mut(&in_flight.id).ok_or(Loss::CutOff)?;
        let reception = open.reception.as_mut().ok_or(Loss::CutOff)?;
        let (offset, size) = (reception.offset, offer.size_bytes);
        let end = size.min(offset.saturating_add(size.div_ceil(parts)));
        reception
            .copy(&mut *open.data, end, snapshot.damaged)
            .map_err(|end| on_ended(open, end))?;
        drop(transfers);
        // Data that arrives at once has only the record of its message.
        if (offset, end) != (0, size) && offset < end {
            let kind = RecordKind::SnapshotReceived { from, last: offer.last, offset, end, size };
            self.record_at(slot_of(to), kind, in_flight.cause);
        }
        Ok(false)
    }

    /// Returns whether the receiver needs no data. None follows a copy of an offer, or one whose transfer has
    /// ended.
    fn pass_offer(&mut self, id: u64, ends: Ends, offer: &SnapshotOffer) -> Result<bool, Loss> {
        // A peer offers one snapshot at a time.
        self.break_receptions(|other| other == ends);
        let inbox = self.inbox(ends.1).ok_or(Loss::ReceiverDown)?;
        let runtime = self.whole().executor.runtime();
        let _context = runtime.enter();
        match (Reception::begin(&*inbox, ends.0, offer), self.whole().transfers().get_mut(&id)) {
            (Err(SnapshotOutcome::Accepted), _) => Ok(true),
            (Err(outcome), Some(open)) => Err(on_ended(open, outcome)),
            (Err(outcome), None) => Err(loss_for(&outcome)),
            (Ok(reception), Some(open)) => {
                open.reception = Some(reception);
                Ok(false)
            }
            (Ok(_), None) => Err(Loss::CutOff),
        }
    }
}

fn on_ended(open: &mut OpenTransfer, outcome: SnapshotOutcome) -> Loss {
    loss_for(open.outcome.insert(outcome))
}

const fn loss_for(outcome: &SnapshotOutcome) -> Loss {
    // Otherwise the sender cannot read its data.
    let SnapshotOutcome::Refused(refusal) = outcome else { return Loss::Damaged };
    match refusal {
        SnapshotRefusal::Busy | SnapshotRefusal::NotWanted(_) => Loss::Busy,
        SnapshotRefusal::Corrupt(_) => Loss::Damaged,
        SnapshotRefusal::Failed(_) => Loss::CutOff,
    }
}
