//! Hashes of nodes, messages and histories.

use std::collections::HashMap;
use std::fmt::{Debug, Write as _};

use raft_storage::MemLogStore;

use super::renamed_hashes::RenamedHashes;
use crate::counter::Counter;
use crate::sim_node::SimNode;

/// Hashes values by the text that `fmt::Debug` writes: it contains every field.
#[derive(Default)]
pub(super) struct Hasher {
    text: String,
    /// What becomes of a node that receives a message. Nearly every reception happens in many states
    /// of the cluster, and text is slow.
    receptions: HashMap<Reception, Received>,
}

/// The hash of a node, and that of the message that it receives.
pub(super) type Reception = (u64, u64);

/// A node after a reception.
#[derive(Clone, Copy)]
struct Received {
    node: RenamedHashes,
    has_effect: bool,
}

impl Hasher {
    pub(super) fn hash(&mut self, value: &impl Debug) -> RenamedHashes {
        self.hash_with(value, 0)
    }

    fn hash_with(&mut self, value: &impl Debug, durable: u64) -> RenamedHashes {
        self.text.clear();
        write!(self.text, "{value:?}").expect("text can be written to memory");
        RenamedHashes::of(&self.text, durable)
    }

    /// The hash of a node, its disk, and what is pending there. Its state machine has applied committed
    /// entries and needs no hash.
    pub(super) fn hash_node(&mut self, node: &SimNode<Counter, MemLogStore>) -> RenamedHashes {
        let SimNode { id, core, store, liveness, disk_completion, .. } = node;
        let writes: Vec<_> = node.persists.iter().map(|(change, _)| change).collect();
        let reads: Vec<_> = node.fetches.iter().map(|(request, _)| request).collect();
        let value =
            (id, node.config.is_witness(), core, store, liveness, disk_completion, writes, reads);
        self.hash_with(&value, node.last_reported.get())
    }

    /// The hash of a node after a reception.
    pub(super) fn hash_receiver(
        &mut self,
        node: &SimNode<Counter, MemLogStore>,
        reception: Reception,
    ) -> RenamedHashes {
        if let Some(known) = self.receptions.get(&reception) {
            return known.node;
        }
        let node = self.hash_node(node);
        self.receptions.insert(reception, Received { node, has_effect: true });
        node
    }

    /// The node neither changed nor sent anything.
    pub(super) fn on_no_effect(&mut self, reception: Reception) {
        if let Some(known) = self.receptions.get_mut(&reception) {
            known.has_effect = false;
        }
    }

    /// Whether it is known that the reception has no effect.
    pub(super) fn has_no_effect(&self, reception: Reception) -> bool {
        self.receptions.get(&reception).is_some_and(|known| !known.has_effect)
    }
}
