//! Timers as a part of a state in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::managed::context::Context;

/// So that commands get their turn while many timers are due.
const FIRED_MAX: usize = 10_000;

/// Timers with a key each. Keep them in your state: snapshots, backups and migrations then carry them.
///
/// Return [`next`](Self::next) from [`next_timer`](super::TypedMachine::next_timer), and call [`take_due`](Self::take_due)
/// in [`on_timers`](super::TypedMachine::on_timers).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Timers<K> {
    deadlines: BTreeMap<K, Duration>,
    /// The same pairs. It is not serialized.
    by_deadline: BTreeSet<(Duration, K)>,
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets a timer, or moves it. Get the deadline from [`Context::after`].
    pub fn set(&mut self, key: K, deadline: Duration) {
        self.cancel(&key);
        self.by_deadline.insert((deadline, key.clone()));
        self.deadlines.insert(key, deadline);
    }

    /// Cancels a timer, and returns its deadline if it was pending.
    pub fn cancel(&mut self, key: &K) -> Option<Duration> {
        let (key, deadline) = self.deadlines.remove_entry(key)?;
        self.by_deadline.remove(&(deadline, key));
        Some(deadline)
    }

    /// The deadline of a pending timer.
    #[must_use]
    pub fn deadline(&self, key: &K) -> Option<Duration> {
        self.deadlines.get(key).copied()
    }

    /// The earliest deadline.
    #[must_use]
    pub fn next(&self) -> Option<Duration> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// Removes the timers that are due, and returns their keys in the order of their deadlines. Those beyond 10,000 stay
    /// for the next entry.
    pub fn take_due(&mut self, context: &Context) -> Vec<K> {
        let mut due = Vec::new();
        while due.len() < FIRED_MAX
            && self.next().is_some_and(|deadline| deadline <= context.time())
            && let Some((_, key)) = self.by_deadline.pop_first()
        {
            self.deadlines.remove(&key);
            due.push(key);
        }
        due
    }

    /// The number of pending timers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.deadlines.len()
    }

    /// Whether no timer is pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { deadlines: BTreeMap::new(), by_deadline: BTreeSet::new() }
    }
}

/// As a map from keys to deadlines.
impl<K: Serialize> Serialize for Timers<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.deadlines.serialize(serializer)
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone> Deserialize<'de> for Timers<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let deadlines = BTreeMap::<K, Duration>::deserialize(deserializer)?;
        let by_deadline = deadlines.iter().map(|(key, at)| (*at, key.clone())).collect();
        Ok(Self { deadlines, by_deadline })
    }
}

#[cfg(test)]
mod tests {
    use raft_core::LogId;

    use super::*;
    use crate::encoding::{decode, encode};

    fn at(seconds: u64) -> Context {
        Context::new(LogId::ORIGIN, Duration::from_secs(seconds))
    }

    #[test]
    fn moved_and_cancelled_timers_do_not_fire_at_their_old_deadlines_also_after_a_snapshot() {
        let mut timers = Timers::default();
        for (key, seconds) in [('a', 3), ('b', 2), ('c', 1), ('d', 1), ('c', 9)] {
            timers.set(key, at(0).after(Duration::from_secs(seconds)));
        }
        assert_eq!(timers.cancel(&'d'), Some(Duration::from_secs(1)));
        let restored = decode(&encode(&timers).unwrap()).unwrap();
        for mut timers in [timers, restored] {
            let fired = [1, 3, 8, 9].map(|second| timers.take_due(&at(second)));
            assert_eq!(fired, [vec![], vec!['b', 'a'], vec![], vec!['c']]);
            assert!(timers.is_empty() && timers.next().is_none());
        }
    }

    #[test]
    fn many_due_timers_are_spread_over_entries() {
        let mut timers = Timers::default();
        (0..=FIRED_MAX).for_each(|key| timers.set(key, Duration::ZERO));
        assert_eq!([(); 2].map(|()| timers.take_due(&at(0)).len()), [FIRED_MAX, 1]);
    }
}
