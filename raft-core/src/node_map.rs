//! A value for each of a few nodes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use crate::recorded::{Decoder, Encoder, Malformed, Recorded};
use crate::types::NodeId;

/// A map for what every message looks up. With the few members of a cluster, a list is quicker to search and to
/// iterate than a `BTreeMap`. It has the same order and the same recorded form.
#[derive(Clone)]
pub(crate) struct NodeMap<V> {
    /// Strictly ascending by node.
    pairs: Vec<(NodeId, V)>,
}

/// As a map: the exhaustive search finds states that differ only in the names of nodes by this text.
impl<V: fmt::Debug> fmt::Debug for NodeMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<V> NodeMap<V> {
    #[inline]
    pub(crate) fn get(&self, node: &NodeId) -> Option<&V> {
        self.pairs.iter().find(|(key, _)| key == node).map(|(_, value)| value)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, node: &NodeId) -> Option<&mut V> {
        self.pairs.iter_mut().find(|(key, _)| key == node).map(|(_, value)| value)
    }

    /// Adds the value of a node, or replaces it.
    pub(crate) fn insert(&mut self, node: NodeId, value: V) {
        match self.pairs.binary_search_by_key(&node, |&(key, _)| key) {
            Ok(at) => self.pairs[at] = (node, value),
            Err(at) => self.pairs.insert(at, (node, value)),
        }
    }

    pub(crate) fn remove(&mut self, node: &NodeId) {
        self.retain(|key, _| key != node);
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&NodeId, &V) -> bool) {
        self.pairs.retain(|(node, value)| keep(node, value));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &V)> {
        self.pairs.iter().map(|(node, value)| (node, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut V)> {
        self.pairs.iter_mut().map(|(node, value)| (&*node, value))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.pairs.iter().map(|(_, value)| value)
    }
}

impl<V> Default for NodeMap<V> {
    fn default() -> Self {
        Self { pairs: Vec::new() }
    }
}

impl<V> FromIterator<(NodeId, V)> for NodeMap<V> {
    fn from_iter<I: IntoIterator<Item = (NodeId, V)>>(pairs: I) -> Self {
        Self { pairs: BTreeMap::from_iter(pairs).into_iter().collect() }
    }
}

impl<V: Recorded> Recorded for NodeMap<V> {
    fn put(&self, to: &mut Encoder) {
        self.pairs.put(to);
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Vec::<(NodeId, V)>::take(from).map(Self::from_iter)
    }

    #[inline]
    fn visit_lists(&self, visit: &mut impl FnMut(*const u8)) {
        self.pairs.visit_lists(visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prng::Prng;

    /// The order of messages, and the checkpoints of earlier releases, depend on it.
    #[test]
    fn node_map_has_the_order_and_the_recorded_form_of_a_tree() {
        let (mut map, mut tree, mut prng) = (NodeMap::default(), BTreeMap::new(), Prng::new(1));
        for value in 0..200_u64 {
            let node = NodeId(prng.below(8));
            assert_eq!(map.get(&node), tree.get(&node));
            if prng.one_in(3) {
                map.remove(&node);
                tree.remove(&node);
            } else {
                map.insert(node, value);
                tree.insert(node, value);
            }
            let (mut of_map, mut of_tree) = (Encoder::new(None), Encoder::new(None));
            map.put(&mut of_map);
            tree.put(&mut of_tree);
            assert_eq!(of_map.bytes(), of_tree.bytes());
        }
    }
}
