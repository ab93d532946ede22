//! A managed, typed state machine as the application of a client port.
//!
//! `client` checks the rights of a client and serves it within its budgets. `native` and `json` only translate.

mod client;
mod json;
mod native;

use std::sync::Arc;

use raft_server_node::BoxError;
use raft_server_node::typed::{RequestTypes, TypedHandle};
use raft_server_protocol::roles::Role;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::admin::{Administration, Saves};
use crate::budgets::MessageBudgets;
use crate::config::PortConfig;
use crate::error::ClientApiError;
use crate::listener::Port;
use crate::monitor::ClientApiMonitor;
use crate::rights::Rights;

/// The size of an answer is not known before it exists. So a node computes few at a time.
const QUERIES_MAX: usize = 64;

/// What a client asks for.
#[expect(missing_debug_implementations, reason = "requests need not have `Debug`")]
pub enum Action<'a, M: RequestTypes> {
    /// It has the right `command`.
    Command(&'a M::Command),
    /// It has the right `query`. A wait is a query, and is decided again every few seconds and before each answer.
    Query(&'a M::Query),
    /// It has the right `administer`. The text is such as "save a snapshot", which reveals the whole state.
    Administer(&'static str),
}

impl<M: RequestTypes> Clone for Action<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: RequestTypes> Copy for Action<'_, M> {}

/// Decides on an action by the name in the client's certificate. It runs on the node's runtime, and must not block.
pub type Authorize<M> = Arc<dyn Fn(&str, Action<'_, M>) -> Result<(), BoxError> + Send + Sync>;

/// What the clients of one node share.
struct Typed<M: RequestTypes> {
    admin: Arc<Administration>,
    machine: TypedHandle<M>,
    rights: Rights,
    authorize: Authorize<M>,
    budgets: MessageBudgets,
    queries: Semaphore,
}

impl Port {
    /// Opens the port for a [managed](raft_server_node::NodeBuilder::managed) state machine. Without `roles`, every
    /// client may send commands and queries, and only the [administrator](PortConfig::administrator) and the members may
    /// administer. What the roles permit, `authorize` may still refuse.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn typed<M: RequestTypes + 'static>(
        config: PortConfig,
        machine: TypedHandle<M>,
        roles: Vec<Role>,
        authorize: Authorize<M>,
    ) -> Result<(Self, ClientApiMonitor), ClientApiError> {
        Self::typed_with_json(config, machine, roles, authorize, None)
    }

    /// As [`typed`](Self::typed). At the `json` listener it also serves commands, queries and waits as JSON over HTTPS, with
    /// the same certificates, rights, budgets and sessions.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn typed_with_json<M: RequestTypes + 'static>(
        config: PortConfig,
        machine: TypedHandle<M>,
        roles: Vec<Role>,
        authorize: Authorize<M>,
        json: Option<TcpListener>,
    ) -> Result<(Self, ClientApiMonitor), ClientApiError> {
        let (budgets, saves) = (config.budgets(), Saves::new(config.network.clone()));
        let monitor = ClientApiMonitor::new(Arc::clone(budgets.usage()), Arc::default());
        let admin = Arc::new(Administration::new(config.clone(), machine.node().clone(), saves));
        let queries = Semaphore::new(QUERIES_MAX);
        let (administrator, place) =
            (config.administrator.clone(), "[[roles]] of the configuration of every node");
        let rights = Rights { roles, administrator, place };
        let typed = Arc::new(Typed { admin, machine, rights, authorize, budgets, queries });
        let application = Arc::clone(&typed);
        let (mut port, monitor) =
            Self::start(&config, || (Arc::clone(&typed.admin), application, monitor))?;
        if let Some(listener) = json {
            let tls = json::acceptor(&config.tls)?;
            typed.machine.node().refuse_reused_ids();
            port.add_listener(|context, stop| json::accept(listener, tls, context, typed, stop));
        }
        Ok((port, monitor))
    }
}
