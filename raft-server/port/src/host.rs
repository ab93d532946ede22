//! The client ports that serve only operators: of a host of many groups, and of a witness.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft_server_node::NodeHandle;
use raft_server_protocol::roles::{Role, name_of};
use raft_server_protocol::wire::{
    AnyRequest, Call, FrameError, HostCall, Refusal, Reply, RequestBody, ResponseBody,
    SnapshotRequest, SnapshotResponse,
};
use raft_transport_quic::tls::PeerIdentity;

use crate::admin::{Administration, Saves, invalid};
use crate::budgets::{ConnectionBudget, MessageBudgets, Share};
use crate::calls::{ACTION_TIME_MAX, CallHandler};
use crate::config::PortConfig;
use crate::connection::{Accepted, Application};
use crate::error::{ClientApiError, ConnectionError};
use crate::in_flight::{ChargedResponse, Requests, Served};
use crate::listener::Port;
use crate::monitor::ClientApiMonitor;
use crate::replies::Replies;
use crate::rights::{Right, Rights};
use crate::subject::{Selected, ServedHost, Subject};

const NOT_SERVED: &str = "this port only administers a host of groups: check the endpoints";
const WITNESS: &str = "it is a witness, which has no state and serves no client: use a full member";
const NO_ROLES: &str =
    "permission denied: a witness knows no users, so it needs [[roles]] that grant `administer`";

impl Port {
    /// Opens the port for the operators of a host. A client that selects a group administers that group as a single node.
    /// Without `roles`, only the [administrator](PortConfig::administrator) and the hosts may administer.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn of_host(
        config: &PortConfig,
        host: Arc<dyn ServedHost>,
        roles: Vec<Role>,
    ) -> Result<Self, ClientApiError> {
        let subject = Subject::Host(Arc::clone(&host), Saves::new(config.network.clone()));
        let application = Arc::new(HostPort::new(config, Some(host), roles));
        Self::start_for(config, || (subject, application, ())).map(|(port, ())| port)
    }

    /// Opens the port of a witness, which reports on itself and changes nothing in its cluster. Its log level and its
    /// recordings need a role with the right to administer.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn of_witness(
        config: &PortConfig,
        node: NodeHandle,
        roles: Vec<Role>,
    ) -> Result<(Self, ClientApiMonitor), ClientApiError> {
        let admin = Administration::new(config.clone(), node, Saves::new(config.network.clone()));
        let port = HostPort::new(config, None, roles);
        let monitor = ClientApiMonitor::new(Arc::clone(port.budgets.usage()), Arc::default());
        Self::start(config, || (Arc::new(admin), Arc::new(port), monitor))
    }
}

struct HostPort {
    /// `None` at a witness.
    host: Option<Arc<dyn ServedHost>>,
    rights: Rights,
    budgets: MessageBudgets,
}

struct Client<'a> {
    port: &'a HostPort,
    identity: &'a PeerIdentity,
    selected: Selected,
    budget: ConnectionBudget,
}

struct InFlight<'a>(&'a Client<'a>, FuturesUnordered<BoxFuture<'a, Served>>);

impl HostPort {
    fn new(config: &PortConfig, host: Option<Arc<dyn ServedHost>>, roles: Vec<Role>) -> Self {
        let administrator = config.administrator.clone();
        let rights = Rights { roles, administrator, place: "the roles of every host" };
        Self { host, rights, budgets: config.budgets() }
    }
}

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
                AnyRequest::Typed(id, _) if client.port.host.is_none() => (id, not_at_witness()),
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

    async fn permit_now(&self, action: &'static str) -> Result<Duration, Reply> {
        self.host()?;
        self.permit(action).map(|_| ACTION_TIME_MAX)
    }

    async fn serve(
        &self,
        call: Call,
        _space: &mut Option<Share>,
        _replies: &mut Replies<'_>,
    ) -> Result<Option<Reply>, ConnectionError> {
        let Ok(host) = self.host() else { return Ok(self.host().err()) };
        Ok(Some(if let Call::Host(call) = call {
            let only_reads = matches!(call, HostCall::Groups { .. } | HostCall::MayStop);
            match self.permit("operate the host") {
                Err(denied) if !only_reads => denied,
                Ok(_) | Err(_) => host.call(call).await,
            }
        } else if self.selected.group.is_some() && self.selected.admin.is_none() {
            Reply::Unavailable(self.without_member().to_string())
        } else if call == Call::Overview {
            host.overview().await
        } else {
            Reply::Invalid(NOT_SERVED.to_owned())
        }))
    }
}

impl Client<'_> {
    fn host(&self) -> Result<&dyn ServedHost, Reply> {
        self.port.host.as_deref().ok_or_else(|| Reply::Unavailable(WITNESS.to_owned()))
    }

    async fn respond(&self, body: RequestBody) -> ChargedResponse {
        use RequestBody::{Explain, Members, Membership, Ping, Status};
        if body == RequestBody::Snapshot(SnapshotRequest::CompactLog)
            && let Some(admin) = self.selected.admin.as_ref().filter(|it| it.node.is_witness())
        {
            // The leader decides what a witness keeps, so this only reads the status.
            let first_index = admin.node.status().await.raft.first_index;
            return (ResponseBody::Snapshot(SnapshotResponse::Compacted { first_index }), None);
        }
        if self.port.host.is_none()
            && !matches!(body, Explain | Members | Membership | Ping | Status)
        {
            return not_at_witness();
        }
        if let Some(Err(denied)) = body.administration().map(|_| self.may_administer()) {
            return (ResponseBody::Refused(denied), None);
        }
        match &self.selected.admin {
            Some(admin) => admin.respond(&body, self.identity, &self.budget).await,
            None if body == Ping => (ResponseBody::Pong, None),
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
        if self.port.host.is_none() && self.port.rights.roles.is_empty() {
            return Err(Refusal::Invalid { reason: NO_ROLES.to_owned() });
        }
        if let Some(reason) = self.port.host.as_ref().and_then(|host| host.lack_of_roles()) {
            return Err(Refusal::Unreadable { reason });
        }
        self.port.rights.check(self.identity, &name_of(self.identity), Right::Administer)
    }
}

/// Clients of every release turn to another node after this refusal.
fn not_at_witness() -> ChargedResponse {
    (ResponseBody::Refused(Refusal::Unreadable { reason: WITNESS.to_owned() }), None)
}
