//! The requests of one connection, from their arrival until their responses are taken.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::pending;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use raft_server_protocol::wire::{Consistency, Request, RequestBody};

use super::client::{ChargedResponse, Client};
use super::reads::{PassedBarrier, ReadGroup, WaitingRead};
use super::service::Service;
use crate::service::Share;

/// The requests that a client waits for. `Serve` calls [`serve`].
pub(super) struct InFlight<'a, Serve, Serving> {
    client: &'a Client<'a>,
    serve: Serve,
    serving: FuturesUnordered<Serving>,
    /// The reads that have arrived since the last [`Self::begin`].
    arrived: Vec<WaitingRead>,
    groups: FuturesUnordered<BoxFuture<'a, (ReadGroup<'a>, PassedBarrier)>>,
    served: VecDeque<Served>,
    /// Of all requests above.
    count: usize,
    /// Of those that have no space of their own.
    bytes: usize,
}

/// A request that is served by itself.
pub(super) struct Arrival {
    request: Request,
    /// Its size, unless it has space of its own.
    bytes: usize,
    space: Option<Share>,
    /// That of its group, if it is a read that had one.
    barrier: Option<Box<PassedBarrier>>,
}

/// A served request.
pub(super) struct Served {
    pub(super) id: u64,
    pub(super) response: ChargedResponse,
    /// The size of the request, unless it had space of its own.
    bytes: usize,
}

/// Serves a request.
pub(super) async fn serve<'a>(service: &Service, client: &Client<'a>, arrival: Arrival) -> Served {
    let Arrival { request, bytes, space: _space, barrier } = &arrival;
    let response = service.serve(client, &request.body, barrier.as_deref()).await;
    Served { id: request.id, response, bytes: *bytes }
}

impl<'a, Serve, Serving> InFlight<'a, Serve, Serving>
where
    Serve: Fn(Arrival) -> Serving,
    Serving: Future<Output = Served>,
{
    pub(super) fn new(client: &'a Client<'a>, serve: Serve) -> Self {
        let (serving, arrived, groups, served) = Default::default();
        Self { client, serve, serving, arrived, groups, served, count: 0, bytes: 0 }
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// The size of the requests that have no space of their own.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a request of this size. Call [`Self::begin`] after the last one that has arrived.
    pub(super) fn add(&mut self, request: Request, bytes: usize, space: Option<Share>) {
        let bytes = if space.is_some() { 0 } else { bytes };
        self.count += 1;
        self.bytes += bytes;
        match request {
            Request {
                id,
                body: RequestBody::Range { request, consistency: Consistency::Linearizable },
            } if space.is_none() && self.client.may_read(&request) => {
                self.arrived.push(WaitingRead { id, request, bytes });
            }
            request => self.serve_alone(Arrival { request, bytes, space, barrier: None }),
        }
    }

    /// Requests a barrier for the reads that were added. A read that arrives later needs a later one.
    pub(super) fn begin(&mut self) {
        if !self.arrived.is_empty() {
            let group = ReadGroup::new(self.client, std::mem::take(&mut self.arrived));
            self.groups.push(Box::pin(group.pass_barrier()));
        }
    }

    /// The next request that is served. Loses nothing if it is dropped.
    pub(super) async fn next(&mut self) -> Served {
        loop {
            if let Some(served) = self.served.pop_front() {
                self.count -= 1;
                self.bytes -= served.bytes;
                return served;
            }
            self.advance().await;
        }
    }

    /// Serves requests, and keeps their responses for [`Self::next`].
    pub(super) async fn keep_serving(&mut self) -> Infallible {
        loop {
            self.advance().await;
        }
    }

    async fn advance(&mut self) {
        tokio::select! {
            biased;
            Some((group, barrier)) = self.groups.next(), if !self.groups.is_empty() => {
                self.on_barrier(group, &barrier);
            }
            Some(served) = self.serving.next(), if !self.serving.is_empty() => {
                self.served.push_back(served);
            }
            else => pending().await,
        }
    }

    fn on_barrier(&mut self, group: ReadGroup<'a>, barrier: &PassedBarrier) {
        for (WaitingRead { id, request, bytes }, response) in group.read_in_memory(barrier) {
            if let Some(response) = response {
                self.served.push_back(Served { id, response, bytes });
                continue;
            }
            let body = RequestBody::Range { request, consistency: Consistency::Linearizable };
            let (request, barrier) = (Request { id, body }, Some(Box::new(barrier.clone())));
            self.serve_alone(Arrival { request, bytes, space: None, barrier });
        }
    }

    fn serve_alone(&self, arrival: Arrival) {
        self.serving.push((self.serve)(arrival));
    }
}
