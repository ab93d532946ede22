//! Calls between the services of two members.

mod entry_times;
mod overviews;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use prost::Message;
use raft_core::NodeId;
use raft_core::ports::NotSent;
use raft_server_store::etcd_types::store::PeerMessage;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::peer_message::Body;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::etcd_types::{Error, store};
use tokio::sync::oneshot;

use super::replica::Replica;

type Pending = HashMap<(NodeId, u64), oneshot::Sender<Reply>>;

/// The calls of this node that wait for a reply.
pub(crate) struct Peers {
    replica: Arc<Replica>,
    /// Begins at random: a reply for an earlier process must not complete a call of this one.
    next_id: AtomicU64,
    pending: Mutex<Pending>,
}

/// Forgets a call whose caller no longer waits.
struct Waits<'a>(&'a Peers, (NodeId, u64));

impl Peers {
    pub(super) fn new(replica: &Arc<Replica>) -> Self {
        let first = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        Self {
            replica: Arc::clone(replica),
            next_id: AtomicU64::new(first),
            pending: Mutex::default(),
        }
    }

    /// Sends a call once. A call or its reply may be lost, so the caller limits the time.
    pub(super) async fn call(
        &self,
        to: NodeId,
        call: Call,
    ) -> Result<Result<Reply, Error>, NotSent> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        self.pending().insert((to, id), sender);
        let _waits = Waits(self, (to, id));
        self.send(to, id, Body::Call(store::Call { call: Some(call) }))?;
        // A reply of a later release: the call may have had an effect.
        let Ok(reply) = reply.await else { return Ok(Err(Error::TIMED_OUT)) };
        Ok(if let Reply::Failure(failure) = reply { Err(failure.into()) } else { Ok(reply) })
    }

    /// Completes a call of this node, or returns that of the peer with its id.
    pub(super) fn on_message(&self, from: NodeId, payload: Bytes) -> Option<(u64, Call)> {
        let PeerMessage { id, body } = PeerMessage::decode(payload).ok()?;
        match body? {
            Body::Call(call) => Some((id, call.call?)),
            Body::Reply(reply) => {
                let _ = self.pending().remove(&(from, id))?.send(reply.reply?);
                None
            }
        }
    }

    pub(super) fn reply(&self, to: NodeId, id: u64, reply: Result<Reply, Error>) {
        let reply = Some(reply.unwrap_or_else(|error| Reply::Failure(error.into())));
        // The caller gives up, or calls again.
        let _ = self.send(to, id, Body::Reply(store::Reply { reply }));
    }

    fn send(&self, to: NodeId, id: u64, body: Body) -> Result<(), NotSent> {
        self.replica.node.send_to_services(to, PeerMessage { id, body: Some(body) }.encode_to_vec())
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.pending().remove(&self.1);
    }
}
