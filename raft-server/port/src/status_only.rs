//! What a node serves in place of its application while it must serve no clients: the requests about the node itself.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft_server_protocol::roles::name_of;
use raft_server_protocol::wire::{
    AnyRequest, Call, FrameError, Refusal, Reply, RequestBody, ResponseBody,
};
use raft_transport_quic::tls::PeerIdentity;

use crate::admin::Administration;
use crate::budgets::{ConnectionBudget, Share};
use crate::calls::CallHandler;
use crate::connection::{Accepted, Application};
use crate::error::ConnectionError;
use crate::in_flight::{ChargedResponse, Requests, Served};
use crate::replies::Replies;

/// Sends the client to another node for every request that needs a right.
pub(crate) struct StatusOnly<'a> {
    pub(crate) admin: &'a Administration,
    pub(crate) reason: String,
}

struct InFlight<'a> {
    port: &'a StatusOnly<'a>,
    client: (&'a PeerIdentity, &'a ConnectionBudget),
    requests: FuturesUnordered<BoxFuture<'a, Served>>,
}

impl Application for StatusOnly<'_> {
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>> {
        let identity = accepted.identity;
        Box::pin(async move {
            let budget = self.admin.config.budgets().connection(&name_of(identity));
            let requests =
                InFlight { port: self, client: (identity, &budget), requests: <_>::default() };
            accepted.serve(&budget, requests, self).await
        })
    }
}

impl Requests for InFlight<'_> {
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError> {
        use RequestBody::{Explain, Members, Membership, Ping, Status};
        let (port, (identity, budget), request) =
            (self.port, self.client, AnyRequest::read(frame)?);
        self.requests.push(Box::pin(async move {
            let (id, response) = match request {
                AnyRequest::Native(it)
                    if matches!(it.body, Explain | Members | Membership | Ping | Status) =>
                {
                    (it.id, port.admin.respond(&it.body, identity, budget).await)
                }
                AnyRequest::Native(it) => (it.id, port.refusal()),
                AnyRequest::Typed(id, _) => (id, port.refusal()),
            };
            drop(space);
            Served { id, response, result: Bytes::new(), bytes }
        }));
        Ok(())
    }

    async fn advance(&mut self, served: &mut VecDeque<Served>) {
        let Some(next) = self.requests.next().await else { return std::future::pending().await };
        served.push_back(next);
    }
}

impl CallHandler for StatusOnly<'_> {
    fn permit(&self, _action: &'static str) -> Result<String, Reply> {
        Err(Reply::Unavailable(self.reason.clone()))
    }

    async fn serve(
        &self,
        _call: Call,
        _space: &mut Option<Share>,
        _replies: &mut Replies<'_>,
    ) -> Result<Option<Reply>, ConnectionError> {
        Ok(Some(Reply::Unavailable(self.reason.clone())))
    }
}

impl StatusOnly<'_> {
    fn refusal(&self) -> ChargedResponse {
        (ResponseBody::Refused(Refusal::Unreadable { reason: self.reason.clone() }), None)
    }
}
