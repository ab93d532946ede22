//! The rights of a user of the store.

use bytes::Bytes;

use super::denied::Right;
use crate::etcd_types::etcd::Permission;
use crate::etcd_types::etcd::permission::Type;
use crate::etcd_types::{Interval, key_range};

/// What the roles of a user permit together. The default permits nothing.
#[derive(Default, Debug)]
pub struct UserRights {
    is_root: bool,
    /// Ascending, with keys between any two.
    read: Vec<Interval>,
    write: Vec<Interval>,
}

impl UserRights {
    pub(super) fn new<'a>(
        is_root: bool,
        permissions: impl Iterator<Item = &'a Permission>,
    ) -> Self {
        let (mut read, mut write) = (Vec::new(), Vec::new());
        for permission in permissions {
            let keys = Interval::of(&key_range(&permission.key, &permission.range_end));
            let (reads, writes) = match Type::try_from(permission.perm_type) {
                Ok(Type::Read) => (true, false),
                Ok(Type::Write) => (false, true),
                Ok(Type::Readwrite) => (true, true),
                Err(_) => (false, false),
            };
            read.extend(reads.then(|| keys.clone()));
            write.extend(writes.then_some(keys));
        }
        Self { is_root, read: joined(read), write: joined(write) }
    }

    pub(super) const fn is_root(&self) -> bool {
        self.is_root
    }

    /// The end of the interval in which a key that may be written lies; `None` if it has none.
    pub(super) fn end_of_writable(&self, key: &[u8]) -> Option<Bytes> {
        let before = self.write.partition_point(|interval| interval.start <= key);
        self.write[..before].last().filter(|_| !self.is_root)?.end.clone()
    }

    /// The start of the next interval of keys that may be written.
    pub(super) fn next_writable(&self, key: &[u8]) -> Option<Bytes> {
        let before = self.write.partition_point(|interval| interval.start <= key);
        Some(self.write.get(before)?.start.clone())
    }

    pub(super) fn has(&self, right: &Right) -> bool {
        self.is_root
            || match right {
                Right::Read(keys) => covers(&self.read, &Interval::of(keys)),
                Right::Write(keys) => covers(&self.write, &Interval::of(keys)),
                Right::WriteSome => !self.write.is_empty(),
                Right::Administer(_) => false,
            }
    }
}

/// Joins the intervals that overlap or touch: a range may span several permissions.
fn joined(mut intervals: Vec<Interval>) -> Vec<Interval> {
    intervals.sort_by(|a, b| a.start.cmp(&b.start));
    intervals.dedup_by(|next, last| {
        let touches = last.end.as_ref().is_none_or(|end| next.start <= *end);
        if touches {
            last.end = last.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
        }
        touches
    });
    intervals
}

fn covers(permitted: &[Interval], keys: &Interval) -> bool {
    let before = permitted.partition_point(|interval| interval.start <= keys.start);
    permitted[..before].last().is_some_and(|interval| match (&interval.end, &keys.end) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(permitted), Some(end)) => end <= permitted && keys.start < *permitted,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_is_permitted_if_permissions_cover_it_without_a_gap() {
        let permission = |kind: Type, key: &'static str, end: &'static str| Permission {
            perm_type: kind.into(),
            key: key.into(),
            range_end: end.into(),
        };
        let permissions = [
            permission(Type::Read, "c", "e"),
            permission(Type::Readwrite, "a", "c"),
            permission(Type::Read, "f", ""),
            permission(Type::Write, "x", "\0"),
        ];
        let rights = UserRights::new(false, permissions.iter());
        for (key, end, expected) in [
            ("a", "e", (true, false)),
            ("b", "", (true, true)),
            ("e", "", (false, false)),
            ("d", "f\0", (false, false)),
            ("f", "", (true, false)),
            ("f", "g", (false, false)),
            ("y", "\0", (false, true)),
            ("a", "\0", (false, false)),
        ] {
            let keys = key_range(&key.into(), &end.into());
            let found = (rights.has(&Right::Read(keys.clone())), rights.has(&Right::Write(keys)));
            assert_eq!(found, expected, "{key:?} to {end:?}");
        }
        assert!(!rights.has(&Right::Administer("compact")));
    }
}
