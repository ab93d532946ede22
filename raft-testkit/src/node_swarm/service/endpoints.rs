//! The nodes of a run, as clients reach them.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_server_node::typed::{RequestTypes, TypedHandle, decode, encode};
use raft_server_node::{BoxError, NodeHandle};
use tokio::time::sleep;

/// Between two attempts of a client.
const PAUSE: Duration = Duration::from_millis(20);

/// The nodes that a client of your own can reach ([`ServiceTest::propose_with`](super::ServiceTest::propose_with)).
pub struct Endpoints<R> {
    rotation: Rotation,
    types: PhantomData<fn(R)>,
}

/// Answers a query from the storage of one node.
pub(super) type Beside = Arc<dyn Fn(&[u8]) -> Result<Bytes, BoxError> + Send + Sync>;

/// A process of a node.
pub(super) struct Endpoint {
    pub(super) node: NodeHandle,
    pub(super) beside: Option<Beside>,
}

/// The nodes in the order in which one call tries them.
pub(super) struct Rotation {
    pub(super) running: Box<dyn Fn(NodeId) -> Option<Endpoint> + Send + Sync>,
    pub(super) order: Vec<NodeId>,
    pub(super) attempts: usize,
}

impl<R: RequestTypes> Endpoints<R> {
    pub(super) const fn new(rotation: Rotation) -> Self {
        Self { rotation, types: PhantomData }
    }

    /// A node that runs: at first the one that the plan names, and then, after a short pause, the next one in turn. A handle
    /// belongs to one process, so take a new one for each attempt.
    pub async fn next(&mut self) -> TypedHandle<R> {
        self.rotation.next().await.typed()
    }

    /// All nodes that run now, for a client that chooses by itself.
    #[must_use]
    pub fn all(&self) -> Vec<TypedHandle<R>> {
        let Rotation { running, order, .. } = &self.rotation;
        order.iter().filter_map(|&node| running(node)).map(Endpoint::typed).collect()
    }
}

impl Rotation {
    pub(super) async fn next(&mut self) -> Endpoint {
        loop {
            if self.attempts > 0 {
                sleep(PAUSE).await;
            }
            let node = self.order[self.attempts % self.order.len()];
            self.attempts += 1;
            if let Some(endpoint) = (self.running)(node) {
                return endpoint;
            }
        }
    }
}

impl Endpoint {
    pub(super) fn typed<R: RequestTypes>(self) -> TypedHandle<R> {
        let handle = TypedHandle::new(self.node);
        let Some(beside) = self.beside else { return handle };
        handle.queries_beside(1, move |query| Ok(decode(&beside(&encode(&query)?)?)?))
    }
}

impl<R> fmt::Debug for Endpoints<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Endpoints").field(&self.rotation.order).finish()
    }
}
