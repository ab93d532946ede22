//! The key-value stores of the nodes, as `status` shows them.

use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_server_operations::overview::Store;
use serde_json::{Value, json};

use super::text::size;

/// The store of each node that reports it.
#[derive(Default, Debug)]
pub(crate) struct Stores(BTreeMap<NodeId, Store>);

impl Stores {
    pub(crate) fn record(&mut self, node: NodeId, store: Option<Store>) {
        self.0.extend(store.map(|store| (node, store)));
    }

    /// One line for each node.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(node, store)| {
            let Store { size_bytes, used_bytes, keys, revision, compact_revision } = *store;
            format!(
                "store of node {node}: {}, {} in use; keys {keys}, revision {revision}, compacted {compact_revision}",
                size(size_bytes),
                size(used_bytes)
            )
        })
    }

    /// The status of a node in JSON, with its store.
    pub(super) fn added_to(&self, mut status: Value, node: NodeId) -> Value {
        status["store"] = json!(self.0.get(&node));
        status
    }
}
