//! A state that is cheap to copy is encoded, and its digest computed, while commands go on.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::mpsc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::{PeerAddress, StateMachine};
use raft_core::{LogId, MembershipChange, NodeId, Priority};
use raft_server_node::typed::{InMemory, Managed, TypedHandle, TypedMachine};
use raft_server_node::{Node, NodeBuilder, NodeHandle};
use raft_storage::MemLogStore;
use raft_transport_mem::Hub;
use serde::{Deserialize, Serialize, Serializer};
use tokio::sync::Notify;

use super::cluster::WAIT_MAX;
use super::threaded::{config, leader, membership, within};

/// A sum whose commands have no output. Once it is not zero, it is serialized only when its gate opens.
#[derive(Clone, Default, Deserialize)]
struct Sum {
    sum: u64,
    #[serde(skip)]
    gate: Option<Arc<Gate>>,
    /// Added with each command.
    #[serde(skip)]
    error: u64,
}

struct Gate {
    reached: Notify,
    /// It opens when the sender is dropped.
    closed: Mutex<mpsc::Receiver<()>>,
}

impl Serialize for Sum {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        assert_ne!(self.sum, 13, "a bug");
        if let Some(gate) = self.gate.as_ref().filter(|_| self.sum > 0) {
            gate.reached.notify_one();
            let _ = gate.closed.lock().unwrap().recv();
        }
        self.sum.serialize(out)
    }
}

impl TypedMachine for Sum {
    type Command = u64;
    type Output = ();
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, number: u64) {
        self.sum += number + self.error;
    }

    fn answer(&self, (): ()) -> u64 {
        self.sum
    }

    fn quick_copy(&self) -> Option<Self> {
        Some(self.clone())
    }
}

fn gated() -> (Sum, Arc<Gate>, mpsc::Sender<()>) {
    let (opener, closed) = mpsc::channel();
    let gate = Arc::new(Gate { reached: Notify::new(), closed: Mutex::new(closed) });
    (Sum { gate: Some(Arc::clone(&gate)), ..Sum::default() }, gate, opener)
}

fn member(hub: &Hub, id: u64, size: u64) -> NodeBuilder {
    let (hub, peers) = (hub.clone(), (1..=size).filter(|&peer| peer != id));
    Node::builder()
        .config(config(id, |_| {}))
        .bootstrap(membership(size))
        .peers(peers.map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
        .response_time_max(WAIT_MAX)
        .store(MemLogStore::new())
        .connect(move |inbox| Ok(hub.join(NodeId(id), inbox)))
}

#[tokio::test]
async fn commands_go_on_while_a_captured_state_is_encoded_and_do_not_change_it() {
    let (state, gate, opener) = gated();
    let node = leader(member(&Hub::new(), 1, 1).state_machine(InMemory(state))).await;
    let sum = TypedHandle::<Sum>::new(node.clone()).time_max(WAIT_MAX);
    sum.propose(&2).await.unwrap();
    let mut source = within(node.capture()).await.unwrap().source;
    sum.propose(&3).await.unwrap();
    let restored = tokio::task::spawn_blocking(move || {
        let mut other = InMemory(Sum::default());
        other.restore(LogId::ORIGIN, &mut *source).map(|()| other.0.sum)
    });
    within(gate.reached.notified()).await;
    sum.propose(&4).await.unwrap();
    assert_eq!(sum.read(&()).await, Ok(9));
    drop(opener);
    assert_eq!(restored.await.unwrap(), Ok(2));
}

#[test]
fn copy_whose_encoding_panics_is_no_snapshot() {
    let mut source = InMemory(Sum { sum: 13, ..Sum::default() }).capture().unwrap();
    for _ in 0..2 {
        assert!(source.read(&mut [0]).unwrap_err().reason.contains("a bug"));
    }
}

/// The outputs are equal, so only the digest of the state shows the difference.
#[tokio::test]
async fn commands_go_on_during_a_digest_which_then_shows_a_difference() {
    let (hub, (state, gate, opener)) = (Hub::new(), gated());
    let managed = |id, state| member(&hub, id, 2).managed(Managed::new(InMemory(state)));
    let _follower = managed(2, Sum { error: 100, ..Sum::default() }).start().await.unwrap();
    let node = leader(managed(1, state)).await;
    let sum = TypedHandle::<Sum>::new(node.clone()).time_max(WAIT_MAX);
    sum.propose(&2).await.unwrap();
    with_digests(&node, [2, 3], gate.reached.notified()).await;
    sum.propose(&2).await.unwrap();
    assert!(node.divergences().borrow().is_empty());
    drop(opener);
    with_digests(&node, [4, 5], node.divergences().wait_for(|found| !found.is_empty()))
        .await
        .unwrap();
}

/// Changes the membership until something has happened. A member skips a digest while its last one runs.
async fn with_digests<T>(
    node: &NodeHandle,
    priorities: [u8; 2],
    awaited: impl Future<Output = T>,
) -> T {
    let mut awaited = std::pin::pin!(within(awaited));
    for priority in priorities.map(Priority).into_iter().cycle() {
        let change = MembershipChange::SetPriority { node: NodeId(1), priority };
        node.change_membership_within(change, None, WAIT_MAX).await.unwrap();
        if let Ok(outcome) = tokio::time::timeout(Duration::from_millis(500), &mut awaited).await {
            return outcome;
        }
    }
    unreachable!("a cycle does not end")
}
