//! Tests a typed state machine, its clients and its tasks, in one call.
//!
//! A [`ServiceTest`] sends generated requests to whole nodes in virtual time, through crashes, partitions, snapshots,
//! membership changes and a rolling upgrade. It compares all replicas, checks the clients' history for linearizability,
//! and shrinks a failure to a few steps. `docs/testing/services.md` is the manual.
//!
//! ```
//! use raft_server_node::typed::{InMemory, TypedMachine};
//! use raft_testkit::service::{Request, ServiceTest};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//! # impl TypedMachine for Sum {
//! #     type Command = u64;
//! #     type Output = ();
//! #     type Query = ();
//! #     type Answer = u64;
//! #     fn execute(&mut self, number: u64) { self.0 += number }
//! #     fn answer(&self, (): ()) -> u64 { self.0 }
//! # }
//!
//! ServiceTest::new(|_directory| Ok(InMemory(Sum(0))), |random| match random.below(10) {
//!     0..3 => Request::Query(()),
//!     number => Request::Command(number),
//! })
//! .seeds(0..5)
//! .run();
//! ```

pub use raft_core::Prng;

pub use crate::node_swarm::service::{
    Endpoints, Request, ServiceFailure, ServiceTest, State, Testable,
};
