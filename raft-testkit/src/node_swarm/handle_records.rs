//! What the rules about fencing, streams of commands, outputs, digests, first states and restarts need to know.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;
use raft_core::ports::BootstrapFingerprint;
use raft_core::{LogId, LogIndex, NodeId, Term};

/// Part of what all parts of a run share.
#[derive(Debug, Default)]
pub(super) struct HandleRecords {
    /// The term that each fenced command requires, by its digest.
    pub(super) required_terms: BTreeMap<u64, Term>,
    /// How far the state machine of the latest process of each node has flushed. The term is zero until its first
    /// flush or restore.
    pub(super) flushed: BTreeMap<NodeId, LogId>,
    /// What the state machine on the present disk of each node has reported as durable.
    pub(super) durable: BTreeMap<NodeId, LogIndex>,
    /// The first output of each command, and the node that has returned it.
    outputs: BTreeMap<LogIndex, (NodeId, Bytes)>,
    /// Whether the cluster began with a state.
    pub(super) has_first_state: bool,
    /// The bootstrap fingerprint that the nodes have stated.
    pub(super) fingerprint: Option<BootstrapFingerprint>,
    /// The nodes that have lost their disks. They bootstrap again, with a state that counts as another one.
    pub(super) latecomers: BTreeSet<NodeId>,
    /// The nodes whose state machine has the first state.
    with_first_state: BTreeSet<NodeId>,
    /// The nodes whose disks have had little free space.
    pub(super) short_of_space: BTreeSet<NodeId>,
    /// The node whose digests differ from those of the others.
    pub(super) differing: Option<NodeId>,
    /// Whether the state machine has digests.
    pub(super) has_digests: bool,
}

impl HandleRecords {
    /// A node applies a command. Returns the rule that this violates, and how.
    pub(super) fn on_applied(
        &self,
        node: NodeId,
        id: LogId,
        command: u64,
    ) -> Option<(&'static str, String)> {
        if let Some(required) = self.required_terms.get(&command).filter(|&&term| term != id.term) {
            let observed = format!("one for term {required} is entry {id}");
            return Some(("fenced commands take effect only in their term", observed));
        }
        let flushed = self.flushed(node).index;
        if id.index <= flushed {
            let observed = format!("node {node} has entry {flushed}, and applies entry {id}");
            return Some(("state machines get no command that they have", observed));
        }
        (self.has_first_state && !self.with_first_state.contains(&node)).then(|| {
            ("every node has the first state", format!("node {node} applies entry {id} without it"))
        })
    }

    /// Describes an output that differs from the first one of its command. The order of its bytes is ignored: it may
    /// encode a hash map.
    pub(super) fn on_output(
        &mut self,
        node: NodeId,
        index: LogIndex,
        output: &Bytes,
    ) -> Option<String> {
        let (other, first) = self.outputs.entry(index).or_insert_with(|| (node, output.clone()));
        let sorted = |bytes: &[u8]| BinaryHeap::from(bytes.to_vec()).into_sorted_vec();
        (first != output && sorted(first) != sorted(output)).then(|| {
            format!("at entry {index} node {other} returned {first:?}, and node {node} {output:?}")
        })
    }

    /// The state machine of a node was opened at this entry, or restored to it.
    pub(super) fn on_state(&mut self, node: NodeId, last: LogId) {
        self.flushed.insert(node, last);
        self.with_first_state.remove(&node);
        if last.index.get() > u64::from(self.latecomers.contains(&node)) {
            self.with_first_state.insert(node);
        }
    }

    pub(super) fn flushed(&self, node: NodeId) -> LogId {
        self.flushed.get(&node).copied().unwrap_or(LogId::ORIGIN)
    }
}
