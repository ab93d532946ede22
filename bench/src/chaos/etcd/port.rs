//! Calls of etcd's API, each on a new connection to a random member.

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use raft_core::NodeId;
use raft_server_etcd_client::methods::Method;
use raft_server_etcd_client::{Connection, Options};
use tokio::time::timeout;

use crate::nodes::{Nodes, id_of};

/// Shorter than a lease, so that a holder can try another member.
const CALL_TIME_MAX: Duration = Duration::from_millis(700);

/// The etcd ports of all full members.
#[derive(Clone, Debug)]
pub(super) struct Port {
    nodes: Arc<Nodes>,
    begun: Instant,
}

/// Why a call has no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    NotSent,
    /// The call may still take effect.
    Unknown,
}

impl Port {
    pub(super) const fn new(nodes: Arc<Nodes>, begun: Instant) -> Self {
        Self { nodes, begun }
    }

    /// The time since the beginning of the run.
    pub(super) fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    /// A call with one response.
    pub(super) async fn call<Q: Message, A: Message + Default>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<A, Failure> {
        let call = async {
            let (_, connection) = self.connect().await.ok_or(Failure::NotSent)?;
            connection.call(method, request).await.map_err(|_| Failure::Unknown)
        };
        timeout(CALL_TIME_MAX, call).await.unwrap_or(Err(Failure::Unknown))
    }

    /// Connects to a random member. It has no time limit.
    pub(super) async fn connect(&self) -> Option<(NodeId, Connection)> {
        let place = fastrand::choice(self.nodes.full_members())?;
        let url = format!("http://{}", self.nodes.addresses(place).etcd);
        Some((id_of(place), Connection::open(&url, Options::DEFAULT).await.ok()?))
    }
}
