//! The calls of clients. The built-in ones retry as `TypedClient` does: in a session, at one node after another.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{NodeId, ReadConsistency};
use raft_server_node::typed::CommandId;
use raft_server_node::{BoxError, CommandError, Consistency, ReadError};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::deployment::Deployment;
use super::endpoints::{Endpoint, Rotation};
use super::ledger::{Call, Moment};
use super::proposals::Caller;
use super::types::{Encoded, Request};
use crate::node_swarm::members::Members;
use crate::node_swarm::nodes::Nodes;

const OWNER: &str = "client";
/// A machine with a context sees these callers, by the node at which a call begins.
const CALLERS: [&str; 3] = ["client-1", "client-2", "client-3"];
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Clients {
    pub(super) nodes: Arc<Nodes>,
    pub(super) deployment: Arc<Deployment>,
    /// The last command of each session that no call uses.
    pub(super) idle: Mutex<Vec<CommandId<'static>>>,
}

impl Clients {
    /// Makes a call that begins at a node, and records it. Only planned calls use the user's client.
    pub(super) async fn call(&self, node: NodeId, request: Encoded, is_planned: bool) {
        let Deployment { ledger, subject, .. } = &*self.deployment;
        let number = {
            let mut ledger = ledger.lock();
            let (begun, outcome) = (ledger.now(), Err("no response".to_owned()));
            ledger.calls.push(Call {
                node,
                request: request.clone(),
                begun,
                ended: Moment::NEVER,
                outcome,
                is_planned,
            });
            ledger.calls.len() - 1
        };
        let nodes = self.rotation(node);
        let outcome = match (&request, &subject.propose, &subject.read) {
            (Request::Command(it), Some(client), _) | (Request::Query(it), _, Some(client))
                if is_planned =>
            {
                Caller::Client(number).run(ledger.clone(), client(nodes, it)).await
            }
            (Request::Command(command), ..) => self.propose(nodes, command).await,
            (Request::Query(query), ..) => read(nodes, query).await,
        };
        self.nodes.machines.shared.count(|count| match (&request, outcome.is_ok()) {
            (Request::Command(_), true) => count.writes += 1,
            (Request::Command(_), false) => count.unknown_writes += 1,
            (Request::Query(_), is_answered) => count.reads += u64::from(is_answered),
        });
        let mut ledger = ledger.lock();
        ledger.calls[number].ended = ledger.now();
        ledger.calls[number].outcome = outcome.map_err(|error| error.to_string());
    }

    /// Opens a session ahead of its first command. It returns once the cluster serves.
    pub(super) async fn add_session(&self) {
        let session = open_session(&mut self.rotation(NodeId(1)), self.owner(NodeId(1))).await;
        self.idle.lock().await.push(session);
    }

    pub(super) fn rotation(&self, first: NodeId) -> Rotation {
        let (nodes, deployment) = (Arc::clone(&self.nodes), Arc::clone(&self.deployment));
        let mut order = nodes.ids();
        order.sort_by_key(|&node| node < first);
        let running = Box::new(move |node| Some(deployment.endpoint(nodes.handle(node)?)));
        Rotation { running, order, attempts: 0 }
    }

    fn owner(&self, node: NodeId) -> &'static str {
        let at = usize::try_from((node.get() - 1) % 3).unwrap_or(0);
        self.deployment.subject.follow.map_or(OWNER, |_| CALLERS[at])
    }

    async fn propose(&self, mut nodes: Rotation, command: &Bytes) -> Result<Bytes, BoxError> {
        let owner = self.owner(nodes.order[0]);
        let mut sessions = self.idle.lock().await;
        let idle = sessions.iter().rposition(|it| it.owner == owner).map(|at| sessions.remove(at));
        drop(sessions);
        let mut id = match idle {
            Some(id) => id,
            None => open_session(&mut nodes, owner).await,
        };
        id.serial += 1;
        loop {
            let node = nodes.next().await.node;
            match timeout(ATTEMPT_TIME_MAX, node.execute(Some(id), command)).await {
                Err(_) | Ok(Err(CommandError::NotManaged)) => {}
                Ok(Err(CommandError::Node(error))) if !is_final(&error) => {}
                Ok(outcome) => {
                    self.idle.lock().await.push(id);
                    return Ok(outcome?);
                }
            }
        }
    }
}

const fn is_final(error: &raft_server_node::ProposeError) -> bool {
    matches!(error, raft_server_node::ProposeError::Refused(raft_core::Refusal::TooLarge { .. }))
}

async fn open_session(nodes: &mut Rotation, owner: &'static str) -> CommandId<'static> {
    loop {
        let node = nodes.next().await.node;
        if let Ok(Ok(session)) = timeout(ATTEMPT_TIME_MAX, node.open_session(owner)).await {
            return CommandId { owner, session, serial: 0 };
        }
    }
}

async fn read(mut nodes: Rotation, query: &Bytes) -> Result<Bytes, BoxError> {
    loop {
        let Endpoint { node, beside } = nodes.next().await;
        let attempt = async {
            match beside {
                Some(answer) => {
                    node.read_barrier(ReadConsistency::Linearizable).await.map(|_| answer(query))
                }
                None => node
                    .read(query.clone(), Consistency::Linearizable)
                    .await
                    .map(|it| Ok(it.output)),
            }
        };
        match timeout(ATTEMPT_TIME_MAX, attempt).await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(ReadError::Query(error))) => return Err(error.into()),
            Ok(Err(_)) | Err(_) => {}
        }
    }
}
