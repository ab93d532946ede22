//! A replicated counter: three nodes in one process, each with its log in a directory of its own.
//! `cargo run -p raft-server --example counter --no-default-features -- create`; later runs omit `create`.
#![allow(clippy::print_stdout, reason = "an example prints its results")]

use std::path::Path;

use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, Membership, NodeId};
use raft_server::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server::{BoxError, NewCluster, Node, NodeBuilder};
use raft_storage::{FileLogOptions, FileLogStore};
use raft_transport_mem::Hub;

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

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let directory = std::env::temp_dir().join("raft-counter"); // the next run continues the sum
    // Only the first run has this argument. An empty directory is no reason: a lost disk is empty too.
    let creates = std::env::args().nth(1).is_some_and(|argument| argument == "create");
    let (hub, mut nodes) = (Hub::new(), Vec::new());
    for node in MEMBERS {
        let mut builder = builder(hub.clone(), &directory, node)?;
        if creates {
            builder = builder.create_cluster(NewCluster::empty(Membership::of_voters(MEMBERS)));
        }
        nodes.push(TypedHandle::<Counter>::new(builder.start().await?));
    }
    // Every node accepts requests, which wait for the election.
    for step in 1..=5 {
        println!("added {step}: {}", nodes[0].propose(&step).await?);
    }
    println!("linearizable read: {}", nodes[1].read(&()).await?);
    Ok(())
}
