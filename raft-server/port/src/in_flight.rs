//! The requests of one connection, from their arrival until their responses are taken.

use std::collections::VecDeque;
use std::convert::Infallible;

use bytes::Bytes;
use raft_server_protocol::wire::{FrameError, ResponseBody};

use crate::budgets::{Charge, Share};

/// A response and its charge to the budgets of its connection.
pub type ChargedResponse = (ResponseBody, Option<Charge>);

/// Serves the requests of one connection, concurrently.
pub trait Requests: Send {
    /// Takes a request, and keeps its `space` until it is served.
    ///
    /// # Errors
    /// When the frame is no request. The connection is closed.
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError>;

    /// Called after the last of the requests that have arrived together.
    fn begin(&mut self) {}

    /// Makes progress, and adds the requests that it has served. It waits while there are none, and may be dropped.
    fn advance(&mut self, served: &mut VecDeque<Served>) -> impl Future<Output = ()> + Send;

    /// The number and the bytes of the requests that wait for a change. A budget bounds them, instead of the limits of the
    /// connection. By default there are none.
    fn waits(&self) -> (usize, usize) {
        (0, 0)
    }
}

/// A served request.
#[derive(Debug)]
pub struct Served {
    /// The id of the request.
    pub id: u64,
    /// The response.
    pub response: ChargedResponse,
    /// The output or the answer of a typed request. Otherwise it is empty.
    pub result: Bytes,
    /// As passed to [`Requests::add`].
    pub bytes: usize,
}

/// The requests that a client waits for.
pub(super) struct InFlight<R> {
    pub(super) requests: R,
    served: VecDeque<Served>,
    count: usize,
    bytes: usize,
}

impl<R: Requests> InFlight<R> {
    pub(super) const fn new(requests: R) -> Self {
        Self { requests, served: VecDeque::new(), count: 0, bytes: 0 }
    }

    pub(super) fn add(&mut self, frame: &Bytes, space: Option<Share>) -> Result<(), FrameError> {
        let bytes = if space.is_some() { 0 } else { frame.len() };
        self.count += 1;
        self.bytes += bytes;
        self.requests.add(frame, bytes, space)
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// What counts for the limits: the number of requests, and the size of those that have no space of their own.
    pub(super) fn limited(&self) -> (usize, usize) {
        let (count, bytes) = self.requests.waits();
        (self.count - count, self.bytes - bytes)
    }

    /// The next request that is served. Loses nothing if it is dropped.
    pub(super) async fn next(&mut self) -> Served {
        loop {
            if let Some(served) = self.served.pop_front() {
                self.count -= 1;
                self.bytes -= served.bytes;
                return served;
            }
            self.requests.advance(&mut self.served).await;
        }
    }

    /// Serves requests, and keeps their responses for [`Self::next`].
    pub(super) async fn keep_serving(&mut self) -> Infallible {
        loop {
            self.requests.advance(&mut self.served).await;
        }
    }
}
