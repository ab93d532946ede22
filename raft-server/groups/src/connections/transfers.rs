//! The order in which snapshots are sent.

use std::collections::BTreeMap;

use raft_core::{GroupId, NodeId};

/// One transfer in so many is the one that has waited longest, whatever its need.
const TURNS_TO_OLDEST: u64 = 8;

/// How much a group needs a transfer, most first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Need {
    /// The other voters that are connected are no quorum.
    Quorum,
    Voter,
    Learner,
}

/// A transport sends one snapshot to a peer at a time.
#[derive(Debug)]
pub(super) struct TransferQueue<T> {
    sending_max: usize,
    /// For each peer, by need and by the order of arrival. None is empty.
    waiting: BTreeMap<NodeId, BTreeMap<(Need, u64), (GroupId, T)>>,
    sending: BTreeMap<NodeId, Sending>,
    arrivals: u64,
    turns: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sending {
    group: GroupId,
    /// Whether the transport has yet to learn that.
    is_cancelled: bool,
}

impl<T> TransferQueue<T> {
    pub(super) const fn new(sending_max: usize) -> Self {
        Self {
            sending_max,
            waiting: BTreeMap::new(),
            sending: BTreeMap::new(),
            arrivals: 0,
            turns: 0,
        }
    }

    pub(super) fn push(&mut self, group: GroupId, to: NodeId, need: Need, transfer: T) {
        self.arrivals += 1;
        self.waiting.entry(to).or_default().insert((need, self.arrivals), (group, transfer));
    }

    /// Cancels the transfers of a group to one peer, or to all. Returns those that have not begun.
    pub(super) fn cancel(&mut self, group: GroupId, to: Option<NodeId>) -> Vec<T> {
        let is_meant = |peer: &NodeId| to.is_none_or(|to| to == *peer);
        for (_, sending) in self.sending.iter_mut().filter(|(peer, _)| is_meant(peer)) {
            sending.is_cancelled |= sending.group == group;
        }
        let mut cancelled = Vec::new();
        for (_, waiting) in self.waiting.iter_mut().filter(|(peer, _)| is_meant(peer)) {
            let place =
                waiting.iter().find_map(|(&place, (of, _))| (*of == group).then_some(place));
            cancelled.extend(place.and_then(|place| waiting.remove(&place)).map(|(_, it)| it));
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        cancelled
    }

    /// The peers whose transfers the transport has to cancel.
    pub(super) fn take_cancelled(&mut self) -> Vec<NodeId> {
        let sending = self.sending.iter_mut();
        sending
            .filter_map(|(&peer, it)| std::mem::take(&mut it.is_cancelled).then_some(peer))
            .collect()
    }

    /// The transfer that begins now, if one does.
    pub(super) fn begin_next(&mut self) -> Option<T> {
        if self.sending.len() >= self.sending_max {
            return None;
        }
        let free = self.waiting.iter().filter(|(peer, _)| !self.sending.contains_key(peer));
        let (place, to) = if (self.turns + 1).is_multiple_of(TURNS_TO_OLDEST) {
            let all = free.flat_map(|(&to, waiting)| waiting.keys().map(move |&place| (place, to)));
            all.min_by_key(|&((_, arrival), _)| arrival)
        } else {
            free.filter_map(|(&to, waiting)| Some((*waiting.keys().next()?, to))).min()
        }?;
        let (group, transfer) = self.waiting.get_mut(&to)?.remove(&place)?;
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        self.sending.insert(to, Sending { group, is_cancelled: false });
        self.turns += 1;
        Some(transfer)
    }

    pub(super) fn on_ended(&mut self, to: NodeId) {
        self.sending.remove(&to);
    }

    /// How many are sent, and how many wait.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.sending.len(), self.waiting.values().map(BTreeMap::len).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    #[test]
    fn snapshots_are_sent_by_need_and_the_oldest_does_not_starve() {
        let mut queue = TransferQueue::new(4);
        queue.push(GroupId(0), PEER, Need::Learner, 0);
        (1..10).for_each(|group| queue.push(GroupId(group), PEER, Need::Voter, group));
        queue.push(GroupId(10), PEER, Need::Quorum, 10);
        let order = std::iter::from_fn(|| {
            let next = queue.begin_next();
            assert_eq!(queue.begin_next(), None, "one to a peer at a time");
            queue.on_ended(PEER);
            next
        });
        assert_eq!(order.collect::<Vec<_>>(), [10, 1, 2, 3, 4, 5, 6, 0, 7, 8, 9]);
    }

    #[test]
    fn group_cancels_only_its_own_transfers_and_few_run_at_a_time() {
        let mut queue = TransferQueue::new(2);
        for (group, to) in [(1, 2), (2, 2), (2, 3), (3, 4)] {
            queue.push(GroupId(group), NodeId(to), Need::Voter, (group, to));
        }
        assert_eq!([(); 3].map(|()| queue.begin_next()), [Some((1, 2)), Some((2, 3)), None]);
        assert_eq!(queue.cancel(GroupId(2), Some(PEER)), [(2, 2)]);
        assert_eq!(queue.take_cancelled(), []);
        assert_eq!(queue.cancel(GroupId(2), None), []);
        assert_eq!(queue.take_cancelled(), [NodeId(3)]);
        assert_eq!(queue.counts(), (2, 1));
    }
}
