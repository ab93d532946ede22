//! Passes a snapshot from its sender to its receiver. The run decides when each part arrives.

use raft_core::NodeId;
use raft_core::ports::{
    Inbox, IncomingSnapshot, OutgoingSnapshot, SnapshotOffer, SnapshotOutcome, SnapshotResponse,
};

/// The most bytes that are read and written with one call.
const CALL_BYTES_MAX: u64 = 1 << 20;

/// The receiving end of a transfer. The error of each method is the outcome with which the transfer ends.
pub(crate) struct Reception {
    into: Box<dyn IncomingSnapshot>,
    /// The receiver has the data before this offset.
    pub(crate) offset: u64,
}

impl Reception {
    /// Passes an offer.
    pub(crate) fn begin(
        inbox: &dyn Inbox,
        from: NodeId,
        offer: &SnapshotOffer,
    ) -> Result<Self, SnapshotOutcome> {
        match inbox.snapshot_offered(from, offer) {
            SnapshotResponse::Complete => Err(SnapshotOutcome::Accepted),
            SnapshotResponse::Refuse(refusal) => Err(SnapshotOutcome::Refused(refusal)),
            SnapshotResponse::Receive { offset, into } => Ok(Self { into, offset }),
        }
    }

    /// Passes the data up to this offset.
    pub(crate) fn copy(
        &mut self,
        data: &mut dyn OutgoingSnapshot,
        end: u64,
        is_damaged: bool,
    ) -> Result<(), SnapshotOutcome> {
        while self.offset < end {
            let (offset, length) = (self.offset, CALL_BYTES_MAX.min(end - self.offset));
            let mut chunk = vec![0; usize::try_from(length).expect("a chunk fits into the memory")];
            data.read_at(offset, &mut chunk)
                .map_err(|failure| SnapshotOutcome::Broken { offset, reason: failure.reason })?;
            if is_damaged && let Some(last) = chunk.last_mut() {
                *last ^= 1;
            }
            self.into.write_at(offset, &chunk).map_err(SnapshotOutcome::Refused)?;
            self.offset += length;
        }
        Ok(())
    }

    /// All data has arrived.
    pub(crate) fn finish(self) -> SnapshotOutcome {
        self.into.finish().map_or_else(SnapshotOutcome::Refused, |()| SnapshotOutcome::Accepted)
    }
}
