//! Receives the requests of a connection, and bounds the memory of large ones.
//!
//! A client may begin a large request on each of its connections and never complete it. The bytes of a large request
//! are therefore received only while they have [space](RequestSpace), which ends with the response. One that does not
//! arrive in time ends its connection.
//!
//! Other requests are not reserved: their size and the number of requests in flight bound them.

use bytes::Bytes;
use quinn::RecvStream;
use raft_server_protocol::wire::{FrameError, FrameReader};
use raft_transport_quic::FRAME_HEADER_BYTES;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::error::{ConnectionError, REQUEST_TIMEOUT};
use crate::budgets::{RequestSpace, SMALL_BYTES, Share};

/// How many chunks one read takes from the stream. They are not copied into a buffer that an idle
/// connection would keep.
const READ_CHUNKS_MAX: usize = 32;

/// The requests that arrive on the stream of a connection.
pub(super) struct Incoming {
    stream: RecvStream,
    reader: FrameReader,
    chunks: [Bytes; READ_CHUNKS_MAX],
    /// Of the large request that is arriving.
    space: RequestSpace,
    /// The bytes of that request so far, approximately.
    arrived: usize,
    /// Its wait for space, in a task of its own: others wait behind it, also while this connection does not read.
    reserving: Option<JoinSet<Share>>,
    /// When it has to be complete; `None` while the node does not read.
    deadline: Option<Instant>,
}

impl Incoming {
    pub(super) const fn new(stream: RecvStream, reader: FrameReader, space: RequestSpace) -> Self {
        let chunks = [const { Bytes::new() }; READ_CHUNKS_MAX];
        Self { stream, reader, chunks, space, arrived: 0, reserving: None, deadline: None }
    }

    /// The next request that has arrived, with its space if it is large and has arrived in several pieces.
    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Option<Share>)>, FrameError> {
        let Some(frame) = self.reader.next_frame()? else { return Ok(None) };
        self.arrived = self.arrived.saturating_sub(FRAME_HEADER_BYTES + frame.len());
        (self.reserving, self.deadline) = (None, None);
        let space = self.space.take(frame.len());
        Ok(Some((frame, space)))
    }

    /// Receives more of the stream, after it has found space for it if necessary. Returns whether the
    /// stream goes on. Loses nothing if it is dropped.
    pub(super) async fn receive(&mut self) -> Result<bool, ConnectionError> {
        let whole = self.reader.arriving_bytes();
        let read = if whole > SMALL_BYTES {
            // The future is large, and most requests are small.
            Box::pin(self.read_large(whole)).await?
        } else {
            self.stream.read_chunks(&mut self.chunks).await?
        };
        let Some(filled) = read else { return Ok(false) };
        for chunk in &mut self.chunks[..filled] {
            self.arrived += chunk.len();
            self.reader.extend(&std::mem::take(chunk));
        }
        Ok(true)
    }

    /// The time during which the node does not read is not the client's.
    pub(super) const fn pause(&mut self) {
        self.deadline = None;
    }

    async fn read_large(&mut self, whole: usize) -> Result<Option<usize>, ConnectionError> {
        let arrived = self.arrived.min(whole - 1);
        if self.reserving.is_none() && !self.space.try_cover(arrived, whole) {
            self.reserving = Some(JoinSet::from_iter([self.space.reservation(whole)]));
        }
        if let Some(reserving) = &mut self.reserving {
            if let Some(Ok(share)) = reserving.join_next().await {
                self.space.set_reserved(share);
            }
            (self.reserving, self.deadline) = (None, None);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + REQUEST_TIMEOUT);
        tokio::select! {
            biased;
            read = self.stream.read_chunks(&mut self.chunks) => return Ok(read?),
            () = sleep_until(deadline) => {}
            () = self.space.until_in_the_way(arrived) => {}
        }
        Err(ConnectionError::RequestTimeout { bytes: whole })
    }
}
