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

/// The need of a transfer, and the number of its arrival.
type Place = (Need, u64);

/// A transport sends one snapshot to a peer at a time.
#[derive(Debug)]
pub(super) struct TransferQueue<T> {
    sending_max: usize,
    /// For each peer, by need and by the order of arrival. None is empty.
    waiting: BTreeMap<NodeId, BTreeMap<Place, (GroupId, T)>>,
    /// Where each of them waits.
    places: BTreeMap<(GroupId, NodeId), Place>,
    sending: BTreeMap<NodeId, GroupId>,
    arrivals: u64,
    turns: u64,
}

impl<T> TransferQueue<T> {
    pub(super) const fn new(sending_max: usize) -> Self {
        Self {
            sending_max,
            waiting: BTreeMap::new(),
            places: BTreeMap::new(),
            sending: BTreeMap::new(),
            arrivals: 0,
            turns: 0,
        }
    }

    /// The group has no other transfer to this peer that waits.
    pub(super) fn push(&mut self, group: GroupId, to: NodeId, need: Need, transfer: T) {
        self.arrivals += 1;
        self.places.insert((group, to), (need, self.arrivals));
        self.waiting.entry(to).or_default().insert((need, self.arrivals), (group, transfer));
    }

    /// Cancels the transfers of a group to one peer, or to all. Returns those that have not begun, and the peers of the others.
    pub(super) fn cancel(&mut self, group: GroupId, to: Option<NodeId>) -> (Vec<T>, Vec<NodeId>) {
        let is_meant = |peer: &NodeId| to.is_none_or(|to| to == *peer);
        let begun = self.sending.iter().filter(|&(peer, &of)| of == group && is_meant(peer));
        let begun = begun.map(|(&peer, _)| peer).collect();
        let peers: Vec<_> = self.waiting.keys().copied().filter(is_meant).collect();
        (peers.into_iter().filter_map(|peer| self.remove(group, peer)).collect(), begun)
    }

    /// The groups that send to this peer, or wait for that.
    pub(super) fn groups_for(&self, to: NodeId) -> Vec<GroupId> {
        let waiting = self.waiting.get(&to).into_iter().flatten().map(|(_, (group, _))| group);
        waiting.chain(self.sending.get(&to)).copied().collect()
    }

    pub(super) fn waiting(&self) -> Vec<(GroupId, NodeId)> {
        self.places.keys().copied().collect()
    }

    /// A transfer that waits has another need, and keeps its age.
    pub(super) fn set_need(&mut self, group: GroupId, to: NodeId, need: Need) {
        if let Some((place, waiting)) =
            self.places.get_mut(&(group, to)).zip(self.waiting.get_mut(&to))
            && let Some(transfer) = waiting.remove(place)
        {
            place.0 = need;
            waiting.insert(*place, transfer);
        }
    }

    /// The transfer that begins now, if one does.
    pub(super) fn begin_next(&mut self) -> Option<T> {
        if self.sending.len() >= self.sending_max {
            return None;
        }
        let free = self.waiting.iter().filter(|(peer, _)| !self.sending.contains_key(peer));
        let firsts = free.flat_map(|(&to, waiting)| {
            let first = move |need| waiting.range((need, 0)..).next();
            let firsts = [Need::Quorum, Need::Voter, Need::Learner].into_iter().filter_map(first);
            firsts.map(move |(&place, &(group, _))| (place, group, to))
        });
        let takes_oldest = (self.turns + 1).is_multiple_of(TURNS_TO_OLDEST);
        let (_, group, to) = firsts
            .min_by_key(|&((need, arrival), ..)| ((!takes_oldest).then_some(need), arrival))?;
        let transfer = self.remove(group, to)?;
        self.sending.insert(to, group);
        self.turns += 1;
        Some(transfer)
    }

    pub(super) fn on_ended(&mut self, to: NodeId) {
        self.sending.remove(&to);
    }

    /// How many are sent, and how many wait.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.sending.len(), self.places.len())
    }

    fn remove(&mut self, group: GroupId, to: NodeId) -> Option<T> {
        let place = self.places.remove(&(group, to))?;
        let (_, transfer) = self.waiting.get_mut(&to)?.remove(&place)?;
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        Some(transfer)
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
        queue.push(GroupId(10), PEER, Need::Voter, 10);
        queue.set_need(GroupId(10), PEER, Need::Quorum);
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
        assert_eq!(queue.cancel(GroupId(2), Some(PEER)), (vec![(2, 2)], vec![]));
        assert_eq!(queue.cancel(GroupId(2), None), (vec![], vec![NodeId(3)]));
        assert_eq!(queue.counts(), (2, 1));
    }
}
