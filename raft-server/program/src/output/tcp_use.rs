//! Which connections go over TCP, as `status` shows it.

use std::collections::BTreeMap;

use raft_core::NodeId;
use serde_json::Value;

/// How each node is reached, and reaches its peers.
#[derive(Default, Debug)]
pub(crate) struct TcpUse(BTreeMap<NodeId, OfNode>);

#[derive(Debug)]
struct OfNode {
    /// Whether this command reaches it over TCP.
    client: Option<bool>,
    /// `None` if it has not reported them.
    peers: Option<Vec<u64>>,
}

impl TcpUse {
    pub(crate) fn record(&mut self, node: NodeId, client: Option<bool>, peers: Option<Vec<u64>>) {
        self.0.insert(node, OfNode { client, peers });
    }

    /// One line for all nodes; none if all connections use UDP.
    pub(super) fn line(&self) -> Option<String> {
        let of_node = |(node, OfNode { client, peers }): (&NodeId, &OfNode)| {
            let peers = peers.iter().flatten().map(|peer| format!("node {peer}"));
            let client = (*client == Some(true)).then(|| "this client".to_owned());
            let others: Vec<_> = peers.chain(client).collect();
            (!others.is_empty()).then(|| format!("node {node} with {}", others.join(", ")))
        };
        let nodes: Vec<_> = self.0.iter().filter_map(of_node).collect();
        (!nodes.is_empty())
            .then(|| format!("over TCP, because UDP does not get through: {}", nodes.join("; ")))
    }

    /// The status of a node in JSON, with its connections over TCP.
    pub(super) fn added_to(&self, mut status: Value, node: NodeId) -> Value {
        let of_node = self.0.get(&node);
        status["client_over_tcp"] = of_node.and_then(|it| it.client).into();
        status["peers_over_tcp"] = of_node.and_then(|it| it.peers.clone()).into();
        status
    }
}
