//! Remembers to which cluster a node belongs that has joined it.
//!
//! A node that was bootstrapped has the fingerprint of its cluster from the beginning. One that was added
//! learns it from the first peer that has one, and keeps it with its data: when the cluster is recovered
//! from the loss of its quorum, the fingerprint changes, and the members that were given up are refused.

use std::sync::Arc;

use raft_server_node::{HeldDirectory, NodeHandle};
use raft_transport_quic::QuicTransport;

use crate::data::node_record::NodeRecord;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::cluster_mark";

/// Waits until a cluster has admitted the node, and writes its fingerprint to the data directory.
pub(super) async fn keep(node: NodeHandle, transport: Arc<QuicTransport>, data_dir: HeldDirectory) {
    let mut membership = node.membership();
    let fingerprint = loop {
        let is_admitted = !membership.borrow_and_update().membership.members().is_empty();
        if let Some(fingerprint) = transport.bootstrap_fingerprint().filter(|_| is_admitted) {
            break fingerprint;
        }
        if membership.changed().await.is_err() {
            return;
        }
    };
    let written = tokio::task::spawn_blocking(move || {
        NodeRecord::update(&data_dir, |record| record.bootstrap = Some(fingerprint))
    });
    if let Ok(Err(error)) = written.await {
        let error: &dyn std::error::Error = &error;
        tracing::warn!(target: TARGET, error, "the next start writes to which cluster this node belongs");
    }
}
