//! What the node waits for, as clients see it.

use raft_server_node::NodeHandle;
use raft_server_protocol::wire::{ExplanationReport, FindingReport};

/// The present explanation.
pub async fn explain(node: &NodeHandle) -> ExplanationReport {
    let explanation = node.explain().await;
    let kind = node.is_witness().then(|| ("witness", "this node has no state".to_owned()));
    let lines = kind.into_iter().chain(explanation.lines());
    let findings =
        lines.map(|(topic, text)| FindingReport { topic: topic.to_owned(), text }).collect();
    let raft = &explanation.raft;
    let leader = raft.leader.filter(|_| node.leader_in_contact().is_some());
    let (node, role, term) = (raft.node, raft.role.into(), raft.term);
    ExplanationReport { node, role, term, leader, findings }
}
