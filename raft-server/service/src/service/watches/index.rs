//! The current watches by their keys. Only the dispatcher has it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use raft_server_store::EventFilter;
use raft_server_store::etcd_types::Interval;

use super::hub::{Moves, Watcher};

/// Groups by the longest prefix that all their keys have. A key is looked up once for each length of a prefix.
#[derive(Default, Debug)]
pub(crate) struct Index {
    /// The groups of a prefix are in the order of their filters.
    by_prefix: HashMap<Bytes, Vec<Group>>,
    /// The number of prefixes with each length.
    lengths: BTreeMap<usize, usize>,
}

/// The watchers with equal filters, by their numbers. It has at least one.
#[derive(Debug)]
pub(crate) struct Group(BTreeMap<u64, Arc<Watcher>>);

impl Index {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    pub(crate) fn update(&mut self, Moves { joined, left }: Moves) {
        left.iter().for_each(|watcher| self.remove(watcher));
        joined.into_values().for_each(|watcher| self.insert(watcher));
    }

    /// Each group that may have one of these keys, once.
    pub(crate) fn groups_of<'a>(
        &self,
        keys: impl Iterator<Item = &'a Bytes>,
    ) -> impl Iterator<Item = &Group> {
        let mut found = BTreeMap::new();
        for key in keys {
            let lengths = self.lengths.range(..=key.len());
            found.extend(
                lengths.filter_map(|(length, _)| self.by_prefix.get_key_value(&key[..*length])),
            );
        }
        found.into_values().flatten()
    }

    /// All watchers, in the order in which they have joined.
    pub(crate) fn into_watchers(self) -> impl Iterator<Item = Arc<Watcher>> {
        let groups = self.by_prefix.into_values().flatten();
        groups.flat_map(|group| group.0).collect::<BTreeMap<_, _>>().into_values()
    }

    fn insert(&mut self, watcher: Arc<Watcher>) {
        let prefix = common_prefix(&watcher.filter.keys);
        let length = prefix.len();
        let groups = self.by_prefix.entry(prefix).or_insert_with(|| {
            *self.lengths.entry(length).or_default() += 1;
            Vec::with_capacity(1)
        });
        let place = place_of(groups, &watcher.filter).unwrap_or_else(|place| {
            groups.insert(place, Group(BTreeMap::new()));
            place
        });
        groups[place].0.insert(watcher.number, watcher);
    }

    fn remove(&mut self, watcher: &Watcher) {
        let prefix = common_prefix(&watcher.filter.keys);
        let Some(groups) = self.by_prefix.get_mut(&prefix) else { return };
        let Ok(place) = place_of(groups, &watcher.filter) else { return };
        groups[place].0.remove(&watcher.number);
        if groups[place].0.is_empty() {
            groups.remove(place);
        }
        if groups.is_empty() {
            self.by_prefix.remove(&prefix);
            match self.lengths.get_mut(&prefix.len()) {
                Some(prefixes @ 2..) => *prefixes -= 1,
                Some(_) | None => drop(self.lengths.remove(&prefix.len())),
            }
        }
    }
}

impl Group {
    pub(crate) fn filter(&self) -> &EventFilter {
        &self.watchers().next().expect("a group has a watcher").filter
    }

    pub(crate) fn watchers(&self) -> impl Iterator<Item = &Arc<Watcher>> {
        self.0.values()
    }
}

fn place_of(groups: &[Group], filter: &EventFilter) -> Result<usize, usize> {
    groups.binary_search_by(|group| group.filter().cmp(filter))
}

/// What all keys of an interval begin with.
fn common_prefix(Interval { start, end }: &Interval) -> Bytes {
    let Some(end) = end else { return Bytes::new() };
    let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
    // The end of a prefix differs from it by one in its last byte.
    let is_prefix = end.len() == common + 1
        && start.get(common).is_some_and(|byte| byte.checked_add(1) == Some(end[common]));
    start.slice(..common + usize::from(is_prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A watch would miss the events of a key that lacks its prefix.
    #[test]
    fn every_key_of_an_interval_has_its_prefix() {
        let mut keys = vec![Bytes::new()];
        for length in 0..3 {
            let shorter: Vec<_> = keys.iter().filter(|key| key.len() == length).cloned().collect();
            let longer =
                |key: Bytes| [0, 1, 2, 255].map(|byte| Bytes::from([&key[..], &[byte]].concat()));
            keys.extend(shorter.into_iter().flat_map(longer));
        }
        for (start, end) in keys.iter().flat_map(|start| keys.iter().map(move |end| (start, end))) {
            let interval = Interval { start: start.clone(), end: Some(end.clone()) };
            let prefix = common_prefix(&interval);
            let lacks = keys.iter().find(|key| interval.contains(key) && !key.starts_with(&prefix));
            assert_eq!(lacks, None, "{interval:?}");
        }
        assert_eq!(common_prefix(&Interval { start: "a/".into(), end: Some("a0".into()) }), "a/");
    }
}
