//! The state machine of the nodes, and what clients do with it.

use bytes::Bytes;
use raft_core::Identity;
use raft_core::ports::{StateMachine, StorageFailure};

/// A state machine that counts writes, and the commands of its clients. Implement this to run nodes around
/// a state machine of your own ([`NodeSwarm::workload`](super::NodeSwarm::workload)).
///
/// Every output contains how many writes had taken effect. So each response names its place in the one order
/// that all operations must have.
pub trait Workload: Send + Sync + 'static {
    /// Opens the state machine of a node whose process starts. What an earlier process of the node has made
    /// durable is there; that process has ended.
    ///
    /// # Errors
    /// When the state cannot be read: the run fails.
    fn open(&self, identity: Identity) -> Result<Box<dyn StateMachine>, StorageFailure>;

    /// The command that writes this number. Each number is written once, and their commands differ.
    fn write(&self, number: u64) -> Bytes;

    /// A query.
    fn read(&self) -> Bytes;

    /// How many writes had taken effect: from the output of a write, itself included, or of a query. `None`
    /// if the output is another one: the run fails.
    fn writes_in(&self, output: &Bytes) -> Option<u64>;

    /// A captured state without a write, with which some runs begin
    /// ([`bootstrap_from`](raft_server_node::NodeBuilder::bootstrap_from)). The default is none.
    fn first_state(&self) -> Option<Bytes> {
        None
    }

    /// Reads the storage of the state machine that was opened last for this node. Half of the reads then use it, with
    /// [`queries_beside`](raft_server_node::typed::TypedHandle::queries_beside). The default is none.
    fn reader(&self, identity: Identity) -> Option<Reader> {
        let _ = identity;
        None
    }
}

/// Returns the output of [`Workload::read`] without a call of the state machine.
pub type Reader = Box<dyn Fn() -> Bytes + Send + Sync>;
