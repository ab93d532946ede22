//! The requests of one connection, from their arrival until their responses are taken.

use std::collections::VecDeque;
use std::future::pending;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use raft_server_port::admin::invalid;
use raft_server_port::budgets::Share;
use raft_server_port::{Requests, Served};
use raft_server_protocol::wire::{AnyRequest, Consistency, FrameError, Request, RequestBody};

use super::client::Client;
use super::reads::{PassedBarrier, ReadGroup, WaitingRead};
use super::service::Service;

/// The requests that a client waits for. `Serve` calls [`serve`].
struct InFlight<'a, Serve, Serving> {
    client: &'a Client<'a>,
    serve: Serve,
    serving: FuturesUnordered<Serving>,
    /// The reads that have arrived since the last [`Self::begin`].
    arrived: Vec<WaitingRead>,
    groups: FuturesUnordered<BoxFuture<'a, (ReadGroup<'a>, PassedBarrier)>>,
    refused: Vec<Served>,
}

/// A request that is served by itself.
struct Arrival {
    request: Request,
    /// Its size, unless it has space of its own.
    bytes: usize,
    space: Option<Share>,
    /// That of its group, if it is a read that had one.
    barrier: Option<Box<PassedBarrier>>,
}

/// Serves the requests of this client.
pub(super) fn requests<'a>(service: &'a Service, client: &'a Client<'a>) -> impl Requests + 'a {
    let (serving, arrived, groups, refused) = Default::default();
    InFlight { client, serve: |it| serve(service, client, it), serving, arrived, groups, refused }
}

async fn serve<'a>(service: &Service, client: &Client<'a>, arrival: Arrival) -> Served {
    let Arrival { request, bytes, space: _space, barrier } = &arrival;
    let response = service.serve(client, &request.body, barrier.as_deref()).await;
    Served { id: request.id, response, result: Bytes::new(), bytes: *bytes }
}

impl<'a, Serve, Serving> InFlight<'a, Serve, Serving>
where
    Serve: Fn(Arrival) -> Serving,
    Serving: Future<Output = Served>,
{
    fn on_barrier(
        &mut self,
        group: ReadGroup<'a>,
        barrier: &PassedBarrier,
        served: &mut VecDeque<Served>,
    ) {
        for (WaitingRead { id, request, bytes }, response) in group.read_in_memory(barrier) {
            if let Some(response) = response {
                served.push_back(Served { id, response, result: Bytes::new(), bytes });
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

impl<Serve, Serving> Requests for InFlight<'_, Serve, Serving>
where
    Serve: Fn(Arrival) -> Serving + Send,
    Serving: Future<Output = Served> + Send,
{
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError> {
        let request = match AnyRequest::read(frame)? {
            AnyRequest::Native(request) => request,
            AnyRequest::Typed(id, _) => {
                let response =
                    (invalid(&"this node is a key-value server: check the endpoints"), None);
                self.refused.push(Served { id, response, result: Bytes::new(), bytes });
                return Ok(());
            }
        };
        match request {
            Request {
                id,
                body: RequestBody::Range { request, consistency: Consistency::Linearizable },
            } if space.is_none() && self.client.may_read(&request) => {
                self.arrived.push(WaitingRead { id, request, bytes });
            }
            request => self.serve_alone(Arrival { request, bytes, space, barrier: None }),
        }
        Ok(())
    }

    /// Requests a barrier for the reads that were added. A read that arrives later needs a later one.
    fn begin(&mut self) {
        if !self.arrived.is_empty() {
            let group = ReadGroup::new(self.client, std::mem::take(&mut self.arrived));
            self.groups.push(Box::pin(group.pass_barrier()));
        }
    }

    async fn advance(&mut self, served: &mut VecDeque<Served>) {
        if !self.refused.is_empty() {
            return served.extend(self.refused.drain(..));
        }
        tokio::select! {
            biased;
            Some((group, barrier)) = self.groups.next(), if !self.groups.is_empty() => {
                self.on_barrier(group, &barrier, served);
            }
            Some(one) = self.serving.next(), if !self.serving.is_empty() => {
                served.push_back(one);
            }
            else => pending().await,
        }
    }
}
