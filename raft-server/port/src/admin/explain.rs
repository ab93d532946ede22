//! What the node waits for, as clients see it.

use raft_server_node::{NodeHandle, ProblemKind};
use raft_server_protocol::wire::{ExplanationReport, FindingReport};

/// The present explanation.
pub async fn explain(node: &NodeHandle) -> ExplanationReport {
    let (explanation, problems) = tokio::join!(node.explain(), Box::pin(node.problems()));
    // A leader explains these itself. A follower has asked its leader for them.
    let follows = explanation.raft.leader != Some(explanation.raft.node);
    let silent = problems.into_iter().filter(|it| follows && it.kind == ProblemKind::VoterSilent);
    let kind = node.is_witness().then(|| ("witness", "this node has no state".to_owned()));
    let lines =
        kind.into_iter().chain(explanation.lines()).chain(silent.map(|it| ("peers", it.text)));
    let findings =
        lines.map(|(topic, text)| FindingReport { topic: topic.to_owned(), text }).collect();
    let raft = &explanation.raft;
    let leader = raft.leader.filter(|_| node.leader_in_contact().is_some());
    let (node, role, term) = (raft.node, raft.role.into(), raft.term);
    ExplanationReport { node, role, term, leader, findings }
}
