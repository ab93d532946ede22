//! A program from outside: a copy of the example, whose nodes lose a disk and return under their old ids.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;

use bytes::Bytes;
use raft_core::ports::PeerAddress;
use raft_core::{
    ClusterId, Identity, Incarnation, Membership, MembershipChange, NodeId, PromoteWhen,
};
use raft_server::typed::{InMemory, TypedMachine};
use raft_server::{
    BoxError, Consistency, NewCluster, Node, NodeBuilder, NodeHandle, ProposeError, ReadError,
};
use raft_server_fixtures::setup::within;
use raft_storage::{FileLogOptions, FileLogStore, new_identity};
use raft_transport_mem::Hub;
use tempfile::TempDir;

/// The state machine. A command is a number to add; commands and queries return the sum.
#[derive(serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl TypedMachine for Counter {
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, number: u64) -> u64 {
        self.0 = self.0.saturating_add(number);
        self.0
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn builder(hub: Hub, directory: &Path, node: NodeId) -> Result<NodeBuilder, BoxError> {
    // The identity is created with the log and kept there: a node that has lost its disk has another one,
    // and neither votes nor counts until the others admit it.
    let directory = directory.join(node.to_string());
    let (store, identity) =
        FileLogStore::open_node(directory, ClusterId(1), node, FileLogOptions::default())?;
    Ok(Node::builder()
        .identity(identity, Node::settings())
        .peers(MEMBERS.map(|peer| PeerAddress::new(peer, "")).into())
        .state_machine(InMemory(Counter(0)))
        .store(store)
        .connect(move |inbox| Ok(hub.join(identity, inbox))))
}

/// The copy above is what the example shows.
#[test]
fn this_program_is_a_copy_of_the_example() {
    let code_of = |text: &'static str, end| {
        let (_, rest) = text.split_once("/// The state machine. A command").expect("a beginning");
        rest.split_once(end).expect("an end").0
    };
    let copy = code_of(include_str!("copied_example.rs"), "\n/// The copy above");
    assert_eq!(copy, code_of(include_str!("../examples/counter.rs"), "\n#[tokio::main]"));
}

const LINEARIZABLE: Consistency = Consistency::Linearizable;
const LOCAL: Consistency = Consistency::Local { staleness_max: None };
/// A number below 128 is encoded as one byte.
const DEPOSIT: u8 = 100;

/// Three nodes: the first and the third have acknowledged a deposit, and the first has lost its disk since.
struct Bank {
    hub: Hub,
    directory: TempDir,
    /// Has the deposit, and is cut off.
    third: NodeHandle,
}

impl Bank {
    /// With an incarnation the program chooses that itself, the same at each start.
    async fn after_a_lost_disk(constant: Option<Incarnation>) -> Self {
        let (hub, directory) = (Hub::new(), tempfile::tempdir().unwrap());
        let mut nodes = Vec::new();
        for node in MEMBERS {
            create(directory.path(), node, constant);
            let builder = builder(hub.clone(), directory.path(), node).unwrap();
            let cluster = NewCluster::empty(Membership::of_voters(MEMBERS));
            nodes.push(builder.create_cluster(cluster).start().await.unwrap());
        }
        let [first, second, third] = <[NodeHandle; 3]>::try_from(nodes).unwrap();
        first.campaign().await;
        for node in [&first, &second, &third] {
            within(node.history().wait_for(|it| it.id.is_some())).await.unwrap();
        }
        hub.isolate(NodeId(2));
        within(deposit(&[&first, &third])).await;
        within(until_it_has_the_deposit(&third)).await;
        hub.isolate(NodeId(3));
        first.shutdown().await;
        second.shutdown().await;
        std::fs::remove_dir_all(directory.path().join("1")).unwrap();
        create(directory.path(), NodeId(1), constant);
        hub.heal(NodeId(1), NodeId(2));
        Self { hub, directory, third }
    }

    async fn start(&self, node: u64) -> NodeHandle {
        builder(self.hub.clone(), self.directory.path(), NodeId(node))
            .unwrap()
            .start()
            .await
            .unwrap()
    }
}

/// Proposes the deposit at the one of these nodes that leads.
async fn deposit(nodes: &[&NodeHandle]) {
    for node in nodes.iter().cycle() {
        match node.propose(Bytes::from(vec![DEPOSIT])).await {
            Ok(_) => return,
            Err(ProposeError::Refused(_)) => tokio::task::yield_now().await,
            Err(error) => panic!("{error}"),
        }
    }
}

async fn until_it_has_the_deposit(node: &NodeHandle) {
    while node.read(Bytes::new(), LOCAL).await.unwrap().output != vec![DEPOSIT] {
        tokio::task::yield_now().await;
    }
}

/// Creates the log of a node under a chosen incarnation.
fn create(directory: &Path, node: NodeId, constant: Option<Incarnation>) {
    if let Some(incarnation) = constant {
        let identity = Identity { incarnation, ..new_identity(ClusterId(1), node) };
        let directory = directory.join(node.to_string());
        drop(FileLogStore::open(directory, identity, FileLogOptions::default()).unwrap());
    }
}

/// The node without the deposit and the one without a disk are a majority. They must not lead the cluster.
#[tokio::test]
async fn acknowledged_write_stays_if_a_disk_is_wiped_under_an_old_id() {
    let bank = Bank::after_a_lost_disk(None).await;
    let (second, first) = (bank.start(2).await, bank.start(1).await);
    second.campaign().await;
    // Each status is that after the messages before: an election needs a few of them.
    for _ in 0..1_000 {
        within(first.status()).await;
        let leader = within(second.status()).await.raft.leader;
        assert_eq!(leader, None, "node 2 leads with the vote of a node that has lost its disk");
    }

    bank.hub.heal_all();
    // Only node 3 can lead: node 2 lacks the deposit.
    let read = within(async {
        loop {
            match bank.third.read(Bytes::new(), LINEARIZABLE).await {
                Ok(read) => return read,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    });
    assert_eq!(read.await.output, vec![DEPOSIT]);

    // The cluster admits the new disk.
    let identity = FileLogStore::identity_of(bank.directory.path().join("1")).unwrap().unwrap();
    let (node, incarnation) = (identity.node, identity.incarnation);
    for change in [
        MembershipChange::Replace { node, incarnation },
        MembershipChange::Promote { node, when: PromoteWhen::CaughtUp },
    ] {
        within(bank.third.change_membership(change, None)).await.unwrap();
    }
    within(until_it_has_the_deposit(&first)).await;
}

/// A program whose constant passes for a random number loses the write. The node that still has it must not pretend
/// that the cluster has it, too.
#[tokio::test]
async fn node_that_refuses_the_log_of_its_leader_serves_no_reads_and_states_why() {
    let bank = Bank::after_a_lost_disk(Some(Incarnation(1 << 40))).await;
    let (second, _first) = (bank.start(2).await, bank.start(1).await);
    second.campaign().await;
    within(second.subscribe().wait_for(|known| known.leader == Some(NodeId(2)))).await.unwrap();
    assert_eq!(within(second.propose(Bytes::from(vec![1]))).await, Ok(vec![1].into()));

    bank.hub.heal_all();
    let refused = within(async {
        loop {
            match bank.third.read(Bytes::new(), LINEARIZABLE).await {
                Err(ReadError::Contradiction(found)) => return found,
                Err(_) => tokio::task::yield_now().await,
                Ok(read) => panic!("the leader does not have that: {read:?}"),
            }
        }
    });
    let found = refused.await;
    assert_eq!(found.leader, NodeId(2));
    assert_eq!(bank.third.contradiction(), Some(found));
    let local = within(bank.third.read(Bytes::new(), LOCAL)).await;
    assert_eq!(local, Err(ReadError::Contradiction(found)));
    let explained = bank.third.explain().await.to_string();
    assert!(explained.contains("contradicts entries up to"), "{explained}");
}
