//! Fewer than half of the nodes fail for good: the others continue without them.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::NodeThread;
use tokio::time::timeout;

use super::clients::Client;
use super::faults::Faults;
use super::members::Members;

/// A write succeeds within this time: some election timeouts, whose longest is a second.
const WRITE_TIME_MAX: Duration = Duration::from_secs(5);
/// The same if the disk of the leader hangs: the leader steps down after its stall timeout.
const WRITE_TIME_MAX_AFTER_STALL: Duration = Duration::from_secs(10);
/// A client tries the next node after this time.
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(500);

impl Faults {
    /// Breaks a minority of the nodes, verifies that a write succeeds soon, and repairs all. Every node votes,
    /// and no other fault happens meanwhile.
    pub(super) async fn break_minority(&self, client: &Client) {
        let ids = self.nodes.ids();
        let most = (ids.len() as u64 - 1) / 2;
        let broken: Vec<NodeId> =
            (0..1 + self.shared.below(most)).map(|_| self.nodes.any()).collect();
        let cuts: Vec<_> = broken.iter().flat_map(|&node| self.break_for_good(node)).collect();
        let hangs = broken.iter().any(|&node| self.nodes.machine(node).hangs());
        let time_max = if hangs { WRITE_TIME_MAX_AFTER_STALL } else { WRITE_TIME_MAX };
        // A broken node that reaches enough others may still lead.
        if timeout(time_max, write(client, &ids)).await.is_err() {
            let observed = format!("without {broken:?} no write succeeds");
            self.shared.violate("a connected majority continues", &observed);
        }
        for (from, to) in cuts {
            self.nodes.machines.network.heal(from, to);
        }
        for node in broken {
            if self.nodes.machine(node).hangs() {
                self.nodes.crash(node);
            }
            self.nodes.start(node).await;
        }
    }

    /// Ends a process, hangs its disk, or cuts links of its node. Returns these links.
    fn break_for_good(&self, node: NodeId) -> Vec<(NodeId, NodeId)> {
        let others = || self.nodes.ids().into_iter().filter(move |&other| other != node);
        let cuts: Vec<_> = match self.shared.below(5) {
            0 => {
                self.nodes.crash(node);
                Vec::new()
            }
            1 => {
                self.nodes.machine(node).hang(NodeThread::Log, FOR_GOOD);
                Vec::new()
            }
            4 => others().map(|other| (node, other)).collect(),
            2 => others().map(|other| (other, node)).collect(),
            _ => others().take(1).flat_map(|other| [(node, other), (other, node)]).collect(),
        };
        for &(from, to) in &cuts {
            self.nodes.machines.network.cut(from, to);
        }
        self.shared.log(format_args!("node {node} is broken for good, cut: {cuts:?}"));
        cuts
    }
}

/// Longer than any run.
const FOR_GOOD: Duration = Duration::from_secs(3_600);

/// Returns once one of the nodes has accepted a write.
async fn write(client: &Client, nodes: &[NodeId]) {
    for (number, &node) in client.numbers().zip(nodes.iter().cycle()) {
        if let Ok(true) = timeout(RESPONSE_TIME_MAX, client.append(node, number)).await {
            return;
        }
        client.pause().await;
    }
}
