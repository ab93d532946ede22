//! A queue in which each group gets an equal share of the bytes (fair queueing).

use std::collections::BTreeMap;

use raft_core::GroupId;

/// The items of one group keep their order. A small item overtakes the large ones of other groups.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// By the virtual time at which each would end if all groups were served at once.
    items: BTreeMap<(u64, GroupId), (u64, T)>,
    /// For each group with items: their number, and the end of the last one.
    groups: BTreeMap<GroupId, (usize, u64)>,
    /// About the bytes that each group would have sent by now.
    time: u64,
    bytes: u64,
    bytes_max: u64,
}

impl<T> FairQueue<T> {
    pub(super) const fn new(bytes_max: u64) -> Self {
        Self { items: BTreeMap::new(), groups: BTreeMap::new(), time: 0, bytes: 0, bytes_max }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn has(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
    }

    /// `bytes` is at least 1. A full queue drops the last items of the groups that have the most.
    pub(super) fn push(&mut self, group: GroupId, bytes: u64, item: T) {
        let (count, end) = self.groups.entry(group).or_insert((0, self.time));
        (*count, *end) = (*count + 1, *end + bytes);
        self.items.insert((*end, group), (bytes, item));
        self.bytes += bytes;
        while self.bytes > self.bytes_max
            && self.items.len() > 1
            && let Some(((_, group), (bytes, _))) = self.items.pop_last()
        {
            self.groups.entry(group).and_modify(|(_, end)| *end -= bytes);
            self.on_removed(group, bytes);
        }
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let ((end, group), (bytes, item)) = self.items.pop_first()?;
        self.time = (self.time + bytes.div_ceil(self.groups.len() as u64)).clamp(end - bytes, end);
        self.on_removed(group, bytes);
        Some(item)
    }

    fn on_removed(&mut self, group: GroupId, bytes: u64) {
        self.bytes -= bytes;
        match self.groups.get_mut(&group) {
            Some((count, _)) if *count > 1 => *count -= 1,
            Some(_) | None => drop(self.groups.remove(&group)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(bytes_max: u64, items: &[(u64, u64, char)]) -> String {
        let mut queue = FairQueue::new(bytes_max);
        items.iter().for_each(|&(group, bytes, item)| queue.push(GroupId(group), bytes, item));
        let order = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!((queue.bytes, queue.groups.len()), (0, 0));
        order
    }

    #[test]
    fn small_items_overtake_only_those_of_other_groups() {
        assert_eq!(
            order(100, &[(1, 10, 'A'), (1, 1, 'b'), (1, 10, 'C'), (2, 1, 'x'), (2, 15, 'Y')]),
            "xAbYC"
        );
    }

    #[test]
    fn full_queue_drops_the_last_item_of_the_largest_group() {
        assert_eq!(order(30, &[(1, 10, 'A'), (1, 10, 'B'), (1, 10, 'C'), (2, 10, 'X')]), "AXB");
        assert_eq!(order(30, &[(1, 31, 'A')]), "A");
    }
}
