//! Transfers of snapshots. The receiver requests each chunk, which bounds the memory of both sides.

use std::io;
use std::sync::{Arc, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::Timestamp;
use raft_core::ports::{RateLimit, SnapshotOutcome, SnapshotResponse, SnapshotTransfer};

use crate::frame::{self, Head, Purpose};
use crate::handshake;
use crate::peers::{Connection, Shared};

const CHUNK_BYTES_MAX: u32 = 1 << 20;
/// The receiver syncs all of the data before its last frame.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a transfer, and reports its end. It is cancelled when `wanted` has no owner any more.
pub(crate) fn send(shared: &Arc<Shared>, mut transfer: SnapshotTransfer, wanted: &Weak<()>) {
    let mut offset = 0;
    let outcome = send_chunks(shared, &mut transfer, wanted, &mut offset)
        .unwrap_or_else(|error| SnapshotOutcome::Broken { offset, reason: error.to_string() });
    transfer.data.ended(outcome);
}

fn send_chunks(
    shared: &Arc<Shared>,
    transfer: &mut SnapshotTransfer,
    wanted: &Weak<()>,
    offset: &mut u64,
) -> io::Result<SnapshotOutcome> {
    let (connection, _) = handshake::dial(shared, transfer.offer.message.to, Purpose::Snapshot)?
        .map_err(|refusal| io::Error::other(format!("refused: {refusal:?}")))?;
    let stream = &*connection.stream;
    handshake::set_timeouts(stream, STALL_TIMEOUT)?;
    frame::write(stream, &Head::Offer(Box::new(transfer.offer.clone())), &[])?;
    let mut limit = transfer.bytes_per_second_max.map(RateLimit::new);
    let (started, size_bytes) = (Instant::now(), transfer.offer.size_bytes);
    loop {
        let next = match frame::read(stream)? {
            _ if wanted.strong_count() == 0 => return Ok(SnapshotOutcome::Cancelled),
            (Head::End(Ok(())), _) => return Ok(SnapshotOutcome::Accepted),
            (Head::End(Err(refusal)), _) => return Ok(SnapshotOutcome::Refused(refusal)),
            (Head::Next(next), _) if (*offset..size_bytes).contains(&next) => next,
            (other, _) => return Err(frame::unexpected(&other)),
        };
        let length = (size_bytes - next).min(transfer.chunk_bytes(CHUNK_BYTES_MAX).into());
        if let Some(limit) = &mut limit {
            thread::sleep(limit.reserve(Timestamp(0).after(started.elapsed()), length));
        }
        let mut chunk = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        transfer.data.read_at(next, &mut chunk).map_err(io::Error::other)?;
        frame::write(stream, &Head::Chunk, &chunk)?;
        *offset = next + length;
    }
}

/// Passes an offer and its data to the host.
pub(crate) fn receive(connection: &Connection) -> io::Result<()> {
    let Connection { shared, hello, stream } = connection;
    handshake::set_timeouts(stream, STALL_TIMEOUT)?;
    let offer = match frame::read(&**stream)? {
        (Head::Offer(offer), _) if offer.message.from == hello.node => offer,
        (other, _) => return Err(frame::unexpected(&other)),
    };
    let _one_at_a_time = shared.reception.lock().unwrap_or_else(PoisonError::into_inner);
    if !connection.is_open() {
        return Ok(());
    }
    let end = |result| frame::write(stream, &Head::End(result), &[]);
    let (mut offset, mut into) = match shared.inbox.snapshot_offered(hello.node, &offer) {
        SnapshotResponse::Receive { offset, into } => (offset, into),
        SnapshotResponse::Complete => return end(Ok(())),
        SnapshotResponse::Refuse(refusal) => return end(Err(refusal)),
    };
    while offset < offer.size_bytes {
        frame::write(stream, &Head::Next(offset), &[])?;
        let rest = 1..=offer.size_bytes - offset;
        let chunk = match frame::read(&**stream)? {
            (Head::Chunk, chunk) if rest.contains(&(chunk.len() as u64)) => chunk,
            (other, _) => return Err(frame::unexpected(&other)),
        };
        if let Err(refusal) = into.write_at(offset, &chunk) {
            return end(Err(refusal));
        }
        offset += chunk.len() as u64;
    }
    end(into.finish())
}
