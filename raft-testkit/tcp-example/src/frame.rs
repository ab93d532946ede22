//! What a connection carries.
//!
//! ```text
//! frame = length: u32, CRC-32C: u32, head in postcard form, payload
//! ```

use std::io::{self, Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use raft_core::ports::{PeerRefusal, SnapshotOffer, SnapshotRefusal};
use raft_core::{ClusterId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// The length of the longest payload.
pub(crate) const PAYLOAD_BYTES_MAX: u64 = 16 << 20;
const HEAD_BYTES_MAX: u64 = 64 << 10;

/// The kind of a frame. Append new kinds: the order is part of the protocol.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Head {
    /// The first frame of each side.
    Hello(Hello),
    /// Instead of the second hello.
    Refused(PeerRefusal),
    /// Shows that an idle connection works.
    Ping,
    /// The payload is a message of Raft.
    Message,
    /// The payload is a host message.
    ForHost,
    /// The beginning of a transfer.
    Offer(Box<SnapshotOffer>),
    /// Requests the data of the snapshot from this offset on.
    Next(u64),
    /// The payload is that data.
    Chunk,
    /// The end of a transfer.
    End(Result<(), SnapshotRefusal>),
}

/// What a node states about itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) fingerprint: Option<u64>,
    pub(crate) membership_version: Option<LogIndex>,
    pub(crate) purpose: Purpose,
}

/// A snapshot has a connection of its own, so that it delays no message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Messages,
    Snapshot,
}

pub(crate) fn encode(head: &Head, payload: &[u8]) -> Vec<u8> {
    let mut frame = postcard::to_extend(head, vec![0; 8]).expect("a vector accepts every head");
    frame.extend_from_slice(payload);
    // The receiver refuses a length that does not fit.
    let length = u32::try_from(frame.len() - 8).unwrap_or(u32::MAX);
    let checksum = crc32c::crc32c(&frame[8..]);
    frame[..4].copy_from_slice(&length.to_le_bytes());
    frame[4..8].copy_from_slice(&checksum.to_le_bytes());
    frame
}

pub(crate) fn write(mut stream: &TcpStream, head: &Head, payload: &[u8]) -> io::Result<()> {
    stream.write_all(&encode(head, payload))
}

/// Reads a frame. Allocates only for bytes that have arrived.
pub(crate) fn read(mut stream: impl Read) -> io::Result<(Head, Bytes)> {
    let (mut length, mut checksum, mut frame) = ([0; 4], [0; 4], Vec::new());
    stream.read_exact(&mut length)?;
    stream.read_exact(&mut checksum)?;
    let length = u64::from(u32::from_le_bytes(length));
    if length > HEAD_BYTES_MAX + PAYLOAD_BYTES_MAX {
        return Err(io::Error::other(format!("a frame of {length} bytes is too long")));
    }
    stream.take(length).read_to_end(&mut frame)?;
    if frame.len() as u64 != length || crc32c::crc32c(&frame) != u32::from_le_bytes(checksum) {
        return Err(io::Error::other("a frame is incomplete or altered"));
    }
    let frame = Bytes::from(frame);
    let (head, payload) = postcard::take_from_bytes(&frame).map_err(io::Error::other)?;
    Ok((head, frame.slice_ref(payload)))
}

pub(crate) fn unexpected(head: &Head) -> io::Error {
    io::Error::other(format!("the frame {head:?} is not expected here"))
}
