//! Receives the requests of a connection, and bounds the memory of large ones.
//!
//! A client may begin a large request on each of its connections and never complete it. The bytes of
//! a large request are therefore received only after space for all of them is reserved in a budget that
//! all connections with the same certificate identity share. The reservation ends with the response.
//! Requests get space in the order in which they arrive. One that has space and does not arrive in time
//! ends its connection.
//!
//! Other requests are not reserved: their size and the number of requests in flight bound them.

use bytes::Bytes;
use quinn::RecvStream;
use raft_server_protocol::wire::{FrameError, FrameReader};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::error::{ConnectionError, REQUEST_TIMEOUT};
use crate::service::{RequestBudget, Share};

/// The largest request that is not reserved, in bytes.
const UNRESERVED_BYTES_MAX: usize = 16 << 10;
/// How many chunks one read takes from the stream. They are not copied into a buffer that an idle
/// connection would keep.
const READ_CHUNKS_MAX: usize = 32;

/// The requests that arrive on the stream of a connection.
pub(super) struct Incoming {
    stream: RecvStream,
    reader: FrameReader,
    chunks: [Bytes; READ_CHUNKS_MAX],
    budget: RequestBudget,
    /// The space of the large request that is arriving.
    space: Space,
}

enum Space {
    NotReserved,
    /// In a task of its own: others wait behind it, also while this connection does not read.
    Reserving(JoinSet<Share>),
    Reserved {
        space: Option<Share>,
        /// When the request has to be complete; `None` while the node does not read.
        deadline: Option<Instant>,
    },
}

impl Incoming {
    pub(super) const fn new(
        stream: RecvStream,
        reader: FrameReader,
        budget: RequestBudget,
    ) -> Self {
        let chunks = [const { Bytes::new() }; READ_CHUNKS_MAX];
        Self { stream, reader, chunks, budget, space: Space::NotReserved }
    }

    /// The next request that has arrived, with its space if it is large.
    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Option<Share>)>, FrameError> {
        let Some(frame) = self.reader.next_frame()? else { return Ok(None) };
        let space = match std::mem::replace(&mut self.space, Space::NotReserved) {
            Space::Reserved { space, .. } => space,
            // A request that arrived in one piece.
            Space::NotReserved | Space::Reserving(_) => None,
        };
        Ok(Some((frame, space)))
    }

    /// Receives more of the stream, after it has reserved space for it if necessary. Returns whether the
    /// stream goes on. Loses nothing if it is dropped.
    pub(super) async fn receive(&mut self) -> Result<bool, ConnectionError> {
        let arriving = self.reader.arriving_bytes();
        let deadline = if arriving > UNRESERVED_BYTES_MAX {
            Some(self.wait_for_space(arriving).await)
        } else {
            None
        };
        let reading = self.stream.read_chunks(&mut self.chunks);
        let read = match deadline {
            None => reading.await?,
            Some(deadline) => {
                let late = |_| ConnectionError::RequestTimeout { bytes: arriving };
                timeout_at(deadline, reading).await.map_err(late)??
            }
        };
        let Some(filled) = read else { return Ok(false) };
        for chunk in &mut self.chunks[..filled] {
            self.reader.extend(&std::mem::take(chunk));
        }
        Ok(true)
    }

    /// The time during which the node does not read is not the client's.
    pub(super) const fn pause(&mut self) {
        if let Space::Reserved { deadline, .. } = &mut self.space {
            *deadline = None;
        }
    }

    /// Returns when the request has to be complete.
    async fn wait_for_space(&mut self, bytes: usize) -> Instant {
        loop {
            match &mut self.space {
                Space::NotReserved => {
                    self.space = match self.budget.try_reserve(bytes) {
                        Some(space) => Space::Reserved { space: Some(space), deadline: None },
                        None => Space::Reserving(JoinSet::from_iter([self.budget.reserve(bytes)])),
                    }
                }
                Space::Reserving(reserving) => {
                    let space = reserving.join_next().await.and_then(Result::ok);
                    self.space = Space::Reserved { space, deadline: None };
                }
                Space::Reserved { deadline, .. } => {
                    return *deadline.get_or_insert_with(|| Instant::now() + REQUEST_TIMEOUT);
                }
            }
        }
    }
}
