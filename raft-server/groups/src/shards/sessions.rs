//! The sessions of a managed shard: the record of a node, and the keys that each session covers. Pure.
//!
//! A split gives both shards a copy of every session. So the owner of a key knows the last command of a session that has
//! touched that key, unless it has evicted the session. A merge must not hide that eviction behind the other shard's copy.

use std::collections::BTreeMap;

use raft_server_node::hosted::ManagedRecord;
use serde::{Deserialize, Serialize};

use super::keys::KeyRange;

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct Sessions {
    pub(super) record: ManagedRecord,
    /// The keys of the sessions that do not cover the whole shard; `None` if a session covers no key.
    limits: BTreeMap<u64, Option<KeyRange>>,
}

impl Sessions {
    pub(super) fn empty(version: u32) -> Self {
        let mut sessions = Self::default();
        sessions.record.version = Some(version);
        sessions
    }

    /// Whether a session that exists knows all its commands for these keys.
    pub(super) fn covers(&self, session: u64, keys: &KeyRange) -> bool {
        let limit = self.limits.get(&session);
        limit.is_none_or(|limit| limit.as_ref().is_some_and(|it| it.covers(keys)))
    }

    /// Adds the sessions of the keys that follow `keys`.
    pub(super) fn append(&mut self, keys: &KeyRange, next: Self, next_keys: &KeyRange) {
        let (mut lower, mut upper) = (self.covered(keys), next.covered(next_keys));
        let all = Some(KeyRange { start: keys.start.clone(), end: next_keys.end.clone() });
        self.record.merge(next.record);
        let covered = self.record.ids().map(|id| {
            let covered = match (lower.remove(&id), upper.remove(&id)) {
                (Some(lower), Some(upper)) if lower.ends_at(&upper.start) => {
                    Some(upper.rest_from(&lower.start))
                }
                // Only an eviction leaves a gap, and the session has ended for its client then.
                (lower, upper) => lower.or(upper),
            };
            (id, covered)
        });
        self.limits = covered.filter(|(_, covered)| *covered != all).collect();
    }

    fn covered(&self, keys: &KeyRange) -> BTreeMap<u64, KeyRange> {
        let limit = |id| self.limits.get(&id).map_or(Some(keys), Option::as_ref);
        self.record.ids().filter_map(|id| Some((id, limit(id)?.within(keys)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::LogId;

    use super::*;

    #[test]
    fn copy_covers_only_the_keys_for_which_it_was_kept() {
        let (lower, upper) = (KeyRange::new(b"a", b"m"), KeyRange::new(b"m", b"z"));
        let covered =
            |it: &Sessions, id| [b"b", b"n"].map(|key| it.covers(id, &KeyRange::single(key)));
        let mut left = Sessions::empty(1);
        let both = left.record.open("web", LogId::FIRST_STATE, 1);
        let mut right = left.clone();
        let evicted = right.record.open("web", LogId::FIRST_STATE, 2);
        left.append(&lower, right, &upper);
        assert_eq!([covered(&left, both), covered(&left, evicted)], [[true, true], [false, true]]);
        // Both sides have a copy after the next split.
        left.append(&lower, left.clone(), &upper);
        assert_eq!([covered(&left, both), covered(&left, evicted)], [[true, true], [false, true]]);
    }
}
