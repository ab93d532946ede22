//! Whole nodes over the example.

use std::time::Duration;

use raft_core::{MemberInfo, Membership, MembershipChange, NodeId};
use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server_node::{NewCluster, Node, SnapshotOptions};
use raft_storage::{MemLogStore, MemSnapshotStore, new_identity};
use raft_testkit::suite::transport::{TransportFactory, WAIT_MAX};
use tcp_example::TcpTransport;

use crate::suite::Loopback;

const FOUNDERS: [NodeId; 2] = [NodeId(1), NodeId(2)];
const LATE: NodeId = NodeId(3);

#[derive(serde::Serialize, serde::Deserialize)]
struct Register(u64);

impl TypedMachine for Register {
    type Command = u64;
    type Output = ();
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, number: u64) {
        self.0 = number;
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

async fn start(ports: &mut Loopback, node: NodeId) -> TypedHandle<Register> {
    let mut settings = Node::settings();
    // A busy machine must not cause an election, after which the outcome of a command is unknown.
    settings.election_timeout_min = Duration::from_secs(1);
    let listener = ports.listener(node);
    let mut builder = Node::builder()
        .identity(new_identity(Loopback::CLUSTER, node), settings)
        .peers([FOUNDERS[0], FOUNDERS[1], LATE].map(|peer| ports.address(peer)).into())
        .state_machine(InMemory(Register(0)))
        .store(MemLogStore::new())
        .snapshots(SnapshotOptions::new(MemSnapshotStore::new()))
        .connect(move |inbox| Ok(TcpTransport::start(Loopback::CLUSTER, node, listener, inbox)?));
    // Each node starts only once. A program that restarts creates its cluster only at an operator's request.
    if FOUNDERS.contains(&node) {
        builder = builder.create_cluster(NewCluster::empty(Membership::of_voters(FOUNDERS)));
    }
    TypedHandle::new(builder.start().await.expect("the node starts")).time_max(WAIT_MAX)
}

#[tokio::test]
async fn member_that_joins_gets_the_state_in_a_snapshot() {
    let mut ports = Loopback::new();
    let founders = [start(&mut ports, FOUNDERS[0]).await, start(&mut ports, FOUNDERS[1]).await];
    for founder in &founders {
        founder.propose(&42).await.unwrap();
    }
    for founder in &founders {
        founder.node().compact().await.unwrap();
    }
    let late = start(&mut ports, LATE).await;
    let add = MembershipChange::AddLearner { node: LATE, info: MemberInfo::default() };
    founders[0].node().change_membership_within(add, None, WAIT_MAX).await.unwrap();
    assert_eq!(late.read(&()).await.unwrap(), 42);
    assert!(late.node().status().await.counters.snapshots_received > 0);
}
