//! A host of many groups as the application of a client port.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft_server_protocol::roles::{Role, name_of};
use raft_server_protocol::wire::{
    AnyRequest, Call, FrameError, HostCall, Refusal, Reply, RequestBody, ResponseBody,
};
use raft_transport_quic::tls::PeerIdentity;

use crate::admin::{Saves, invalid};
use crate::budgets::{ConnectionBudget, MessageBudgets, Share};
use crate::calls::CallHandler;
use crate::config::PortConfig;
use crate::connection::{Accepted, Application};
use crate::error::{ClientApiError, ConnectionError};
use crate::in_flight::{ChargedResponse, Requests, Served};
use crate::listener::Port;
use crate::replies::Replies;
use crate::rights::check_right;
use crate::subject::{Selected, ServedHost, Subject};

const NOT_SERVED: &str = "this port only administers a host of groups: check the endpoints";

impl Port {
    /// Opens the port for the operators of a host. A client that selects a group administers that group as a single node.
    /// Without `roles`, every certificate of the cluster has every right.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn of_host(
        config: &PortConfig,
        host: Arc<dyn ServedHost>,
        roles: Vec<Role>,
    ) -> Result<Self, ClientApiError> {
        let subject = Subject::Host(Arc::clone(&host), Saves::new(config.network.clone()));
        let application = Arc::new(HostPort { host, roles, budgets: config.budgets() });
        Self::start_for(config, || (subject, application, ())).map(|(port, ())| port)
    }
}

struct HostPort {
    host: Arc<dyn ServedHost>,
    roles: Vec<Role>,
    budgets: MessageBudgets,
}

struct Client<'a> {
    port: &'a HostPort,
    identity: &'a PeerIdentity,
    selected: Selected,
    budget: ConnectionBudget,
}

struct InFlight<'a>(&'a Client<'a>, FuturesUnordered<BoxFuture<'a, Served>>);

impl Application for HostPort {
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>> {
        let (identity, selected) = (accepted.identity, accepted.selected.clone());
        let budget = self.budgets.connection(&name_of(identity));
        let client = Client { port: self, identity, selected, budget };
        Box::pin(async move {
            accepted.serve(&client.budget, InFlight(&client, <_>::default()), &client).await
        })
    }
}

impl Requests for InFlight<'_> {
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError> {
        let (client, request) = (self.0, AnyRequest::read(frame)?);
        self.1.push(Box::pin(async move {
            let (id, response) = match request {
                AnyRequest::Native(it) => (it.id, client.respond(it.body).await),
                AnyRequest::Typed(id, _) => (id, (invalid(&NOT_SERVED), None)),
            };
            drop(space);
            Served { id, response, result: Bytes::new(), bytes }
        }));
        Ok(())
    }

    async fn advance(&mut self, served: &mut VecDeque<Served>) {
        let Some(next) = self.1.next().await else { return std::future::pending().await };
        served.push_back(next);
    }
}

impl CallHandler for Client<'_> {
    fn permit(&self, _action: &'static str) -> Result<String, Reply> {
        self.may_administer().map_err(|denied| Reply::Invalid(denied.to_string()))?;
        Ok(format!("certificate {}", name_of(self.identity)))
    }

    async fn serve(
        &self,
        call: Call,
        _space: &mut Option<Share>,
        _replies: &mut Replies<'_>,
    ) -> Result<Option<Reply>, ConnectionError> {
        Ok(Some(if let Call::Host(call) = call {
            let only_reads = matches!(call, HostCall::Groups { .. });
            match self.permit("operate the host") {
                Err(denied) if !only_reads => denied,
                Ok(_) | Err(_) => self.port.host.call(call).await,
            }
        } else if self.selected.group.is_some() && self.selected.admin.is_none() {
            Reply::Unavailable(self.without_member().to_string())
        } else if call == Call::Overview {
            self.port.host.overview().await
        } else {
            Reply::Invalid(NOT_SERVED.to_owned())
        }))
    }
}

impl Client<'_> {
    async fn respond(&self, body: RequestBody) -> ChargedResponse {
        if let Some(Err(denied)) = body.administration().map(|_| self.may_administer()) {
            return (ResponseBody::Refused(denied), None);
        }
        match &self.selected.admin {
            Some(admin) => admin.respond(&body, self.identity, &self.budget).await,
            None if body == RequestBody::Ping => (ResponseBody::Pong, None),
            None => (ResponseBody::Refused(self.without_member()), None),
        }
    }

    fn without_member(&self) -> Refusal {
        match self.selected.group {
            // The client turns to another host.
            Some(group) => {
                Refusal::Unreadable { reason: format!("group {group} is not running on this host") }
            }
            None => Refusal::Invalid {
                reason: "this is a host of many groups: name one with --group".to_owned(),
            },
        }
    }

    fn may_administer(&self) -> Result<(), Refusal> {
        check_right(
            &self.port.roles,
            &name_of(self.identity),
            "administer",
            |it| it.administer,
            "grant it in the roles of every host",
        )
    }
}
