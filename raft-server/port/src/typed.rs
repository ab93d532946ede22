//! A managed, typed state machine as the application of a client port.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft_core::RoleKind;
use raft_server_node::typed::{CommandId, RequestTypes, TypedHandle, decode_untrusted, encode};
use raft_server_node::{BoxError, CommandError, ReadError};
use raft_server_protocol::commands::{
    Command, Op, Outcome, Output, Revision, SessionId, SessionSerial, StoreRefusal,
};
use raft_server_protocol::roles::{Role, name_of};
use raft_server_protocol::space::SpaceUse;
use raft_server_protocol::wire::{
    AnyRequest, Consistency, FRAME_BYTES_MAX, FrameError, NO_SESSIONS, Refusal, Reply, RequestBody,
    ResponseBody, TypedRequest,
};
use raft_transport_quic::tls::PeerIdentity;
use tokio::sync::Semaphore;

use crate::admin::{Administration, Saves, invalid};
use crate::budgets::{Charge, ConnectionBudget, MessageBudgets, Share};
use crate::calls::CallHandler;
use crate::config::PortConfig;
use crate::connection::{Accepted, Application};
use crate::error::{ClientApiError, ConnectionError};
use crate::in_flight::{ChargedResponse, Requests, Served};
use crate::listener::Port;
use crate::monitor::ClientApiMonitor;
use crate::rights::check_right;

/// The size of an answer is not known before it exists. So few are computed at a time: by a node, and for a connection.
const QUERIES_MAX: usize = 64;
const QUERIES_OF_CONNECTION_MAX: usize = 16;

/// Leaves room for the rest of a response.
const RESULT_BYTES_MAX: usize = FRAME_BYTES_MAX - 1024;

/// Less than clients wait by default.
const UPGRADE_TIME_MAX: Duration = Duration::from_secs(3);

/// What a client asks for.
#[expect(missing_debug_implementations, reason = "requests need not have `Debug`")]
pub enum Action<'a, M: RequestTypes> {
    /// It has the right `command`.
    Command(&'a M::Command),
    /// It has the right `query`.
    Query(&'a M::Query),
    /// It has the right `administer`. The text is such as "save a snapshot", which reveals the whole state.
    Administer(&'static str),
}

/// Decides on an action by the name in the client's certificate. It runs on the node's runtime, and must not block.
pub type Authorize<M> = Arc<dyn Fn(&str, Action<'_, M>) -> Result<(), BoxError> + Send + Sync>;

impl Port {
    /// Opens the port for a [managed](raft_server_node::NodeBuilder::managed) state machine. Without `roles`, every
    /// certificate of the cluster has every right. What the roles permit, `authorize` may still refuse.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn typed<M: RequestTypes + 'static>(
        config: PortConfig,
        machine: TypedHandle<M>,
        roles: Vec<Role>,
        authorize: Authorize<M>,
    ) -> Result<(Self, ClientApiMonitor), ClientApiError> {
        let (budgets, saves) = (config.budgets(), Saves::new(config.network.clone()));
        let monitor = ClientApiMonitor::new(Arc::clone(budgets.usage()), Arc::default());
        let admin = Arc::new(Administration::new(config.clone(), machine.node().clone(), saves));
        let queries = Semaphore::new(QUERIES_MAX);
        let typed = Arc::new(Typed { admin, machine, roles, authorize, budgets, queries });
        Self::start(&config, || (Arc::clone(&typed.admin), typed, monitor))
    }
}

struct Typed<M: RequestTypes> {
    admin: Arc<Administration>,
    machine: TypedHandle<M>,
    roles: Vec<Role>,
    authorize: Authorize<M>,
    budgets: MessageBudgets,
    queries: Semaphore,
}

struct Client<'a, M: RequestTypes> {
    port: &'a Typed<M>,
    identity: &'a PeerIdentity,
    name: String,
    budget: ConnectionBudget,
    queries: Semaphore,
}

struct InFlight<'a, M: RequestTypes>(&'a Client<'a, M>, FuturesUnordered<BoxFuture<'a, Served>>);

/// The result of a typed request, or the response in its place.
type Produced = Result<(Bytes, Option<Charge>), ResponseBody>;

impl<M: RequestTypes> Application for Typed<M> {
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>> {
        let (identity, name) = (accepted.identity, name_of(accepted.identity));
        let queries = Semaphore::new(QUERIES_OF_CONNECTION_MAX);
        let client =
            Client { port: self, identity, budget: self.budgets.connection(&name), name, queries };
        Box::pin(async move {
            accepted.serve(&client.budget, InFlight(&client, <_>::default()), &client).await
        })
    }
}

impl<M: RequestTypes> Requests for InFlight<'_, M> {
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError> {
        let (client, request) = (self.0, AnyRequest::read(frame)?);
        self.1.push(Box::pin(async move {
            let (id, result, response) = match request {
                AnyRequest::Native(it) => {
                    (it.id, Bytes::new(), Box::pin(client.native(it.body)).await)
                }
                AnyRequest::Typed(id, request) => match client.typed(request).await {
                    Ok((result, charge)) => (id, result, (ResponseBody::Pong, charge)),
                    Err(response) => (id, Bytes::new(), (response, None)),
                },
            };
            drop(space);
            Served { id, response, result, bytes }
        }));
        Ok(())
    }

    async fn advance(&mut self, served: &mut VecDeque<Served>) {
        let Some(next) = self.1.next().await else { return std::future::pending().await };
        served.push_back(next);
    }
}

impl<M: RequestTypes> CallHandler for Client<'_, M> {
    fn permit(&self, action: &'static str) -> Result<String, Reply> {
        self.may_administer(action).map_err(|denied| Reply::Invalid(denied.to_string()))?;
        Ok(format!("certificate {}", self.name))
    }
}

impl<M: RequestTypes> Client<'_, M> {
    async fn native(&self, body: RequestBody) -> ChargedResponse {
        if body == RequestBody::Command(Command::without_session(Op::OpenSession)) {
            let (Ok(response) | Err(response)) = self.open_session().await;
            return (response, None);
        }
        match body.administration().map_or(Ok(()), |action| self.may_administer(action)) {
            Ok(()) => self.port.admin.respond(&body, self.identity, &self.budget).await,
            Err(denied) => (ResponseBody::Refused(denied), None),
        }
    }

    async fn typed(&self, request: TypedRequest) -> Produced {
        match request {
            TypedRequest::Command(session, command) => self.command(session, &command).await,
            TypedRequest::Query(consistency, query) => {
                self.query(consistency, query).await.map_err(ResponseBody::Refused)
            }
            TypedRequest::Upgrade => {
                self.may_administer("upgrade the state machine").map_err(ResponseBody::Refused)?;
                let version = self.port.admin.node.upgrade(UPGRADE_TIME_MAX).await;
                Ok((encode(&version.map_err(|it| self.failure(&it))?).unwrap_or_default(), None))
            }
        }
    }

    async fn open_session(&self) -> Result<ResponseBody, ResponseBody> {
        self.admit_command(0, |_| Ok(())).map_err(ResponseBody::Refused)?;
        let id =
            self.port.admin.node.open_session(&self.name).await.map_err(|it| self.failure(&it))?;
        Ok(about_session(Outcome::SessionOpened { session: SessionId(id) }))
    }

    async fn command(&self, session: Option<SessionSerial>, command: &Bytes) -> Produced {
        let authorize = |it: &Self| it.authorize(Action::Command(&decode_untrusted(command)?));
        self.admit_command(command.len(), authorize).map_err(ResponseBody::Refused)?;
        let id = session.map(|it| CommandId {
            owner: &self.name,
            session: it.session.0,
            serial: it.serial,
        });
        let output =
            self.port.admin.node.execute(id, command).await.map_err(|it| self.failure(&it))?;
        // A refusal would state that the command had no effect.
        if output.len() > RESULT_BYTES_MAX {
            return Err(about_session(Outcome::OutputNotKept));
        }
        if let Ok(charge) = self.budget.try_charge(output.len() as u64) {
            return Ok((output, charge));
        }
        // Few outputs wait for room. The client gets the others from their sessions.
        let _turn =
            self.queries.try_acquire().map_err(|_| ResponseBody::Unknown { leader: None })?;
        let charge = self.budget.charge(output.len() as u64).await;
        Ok((output, charge))
    }

    async fn query(
        &self,
        consistency: Consistency,
        query: Bytes,
    ) -> Result<(Bytes, Option<Charge>), Refusal> {
        self.check(
            "query",
            |it| it.query,
            |it| it.authorize(Action::Query(&decode_untrusted(&query)?)),
        )?;
        self.port.admin.wait_until_readable(consistency, 1).await?;
        self.port.budgets.usage().queries.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let _own_turn = self.queries.acquire().await;
        let (local, mut room) =
            (raft_server_node::Consistency::Local { staleness_max: None }, None::<Charge>);
        loop {
            let turn = self.port.queries.acquire().await;
            let answer =
                self.port.machine.read_encoded(query.clone(), local).await.map_err(|error| {
                    let ReadError::Query(_) = error else {
                        return self.port.admin.refusal_of_read(error);
                    };
                    Refusal::Invalid { reason: error.to_string() }
                })?;
            let bytes = answer.len() as u64;
            room.iter_mut().for_each(|room| room.correct(bytes));
            if let Ok(charge) =
                room.map_or_else(|| self.budget.try_charge(bytes), |it| Ok(Some(it)))
            {
                return Ok((answer, charge));
            }
            // A client that reads no responses holds neither answers nor turns.
            drop((answer, turn));
            room = self.budget.charge(bytes).await;
        }
    }

    fn admit_command(
        &self,
        bytes: usize,
        authorize: impl FnOnce(&Self) -> Result<(), BoxError>,
    ) -> Result<(), Refusal> {
        self.check("command", |role| role.command, authorize)?;
        let Administration { config, node, .. } = &*self.port.admin;
        if let Some(space) =
            config.space.as_ref().filter(|_| node.leadership().role == RoleKind::Leader)
        {
            space.admit(SpaceUse::Writes).map_err(Refusal::NoSpace)?;
            space.charge(bytes as u64, 0);
        }
        Ok(())
    }

    fn may_administer(&self, action: &'static str) -> Result<(), Refusal> {
        self.check("administer", |it| it.administer, |it| it.authorize(Action::Administer(action)))
    }

    /// Checks a right, and only then runs code of the program.
    fn check(
        &self,
        right: &str,
        has_it: fn(&Role) -> bool,
        of_program: impl FnOnce(&Self) -> Result<(), BoxError>,
    ) -> Result<(), Refusal> {
        let remedy = "grant it in [[roles]] of the configuration of every node";
        check_right(&self.port.roles, &self.name, right, has_it, remedy)?;
        let verdict = catch_unwind(AssertUnwindSafe(|| of_program(self)))
            .unwrap_or_else(|_| Err("the check of the request has panicked".into()));
        verdict.map_err(|reason| Refusal::Invalid { reason: reason.to_string() })
    }

    fn authorize(&self, action: Action<'_, M>) -> Result<(), BoxError> {
        (self.port.authorize)(&self.name, action)
            .map_err(|why| format!("permission denied: {why}").into())
    }

    fn failure(&self, error: &CommandError) -> ResponseBody {
        match error {
            CommandError::Node(error) => self.port.admin.without_output(error),
            CommandError::SessionEnded => {
                about_session(Outcome::Refused(StoreRefusal::SessionExpired))
            }
            CommandError::OutputNotKept => about_session(Outcome::OutputNotKept),
            CommandError::NotManaged => invalid(&NO_SESSIONS),
            CommandError::Undecodable(_) | CommandError::NotUpgraded(_) => invalid(error),
            _ => ResponseBody::Unknown { leader: None },
        }
    }
}

const fn about_session(outcome: Outcome) -> ResponseBody {
    ResponseBody::Output(Output { revision: Revision::ZERO, outcome })
}
