//! Checks that a history is linearizable, key by key.
//!
//! The versions in the responses fix the order: the write of a version, its reads, the next write. So the check needs no
//! search, and only compares that order with the times. No two writes have the same value.

use std::time::Instant;

use raft_core::NodeId;

use crate::shard::{Key, Record, Write};

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub(super) key: Key,
    /// `None` for a get.
    pub(super) write: Option<Write>,
    pub(super) record: Record,
    pub(super) host: NodeId,
    pub(super) began: Instant,
    pub(super) ended: Instant,
}

impl Operation {
    /// A compare-and-set that fails is a read.
    pub(super) fn has_written(&self) -> bool {
        self.write.is_some_and(|write| self.record.value == Some(write.value))
    }
}

pub(super) fn check(history: &[Operation]) -> Result<(), String> {
    let mut history = history.to_vec();
    history.sort_by_key(|it| (it.key, it.record.version, !it.has_written(), it.began));
    history.chunk_by(|one, other| one.key == other.key).try_for_each(|operations| {
        let key = operations[0].key;
        check_key(operations).map_err(|reason| format!("key {key} is not linearizable: {reason}"))
    })
}

fn check_key(operations: &[Operation]) -> Result<(), String> {
    let (mut record, mut last_begin) = (Record::default(), None);
    for operation in operations {
        let version = operation.record.version;
        if let Some(Write { value, if_version }) = operation.write
            && if_version.is_none_or(|it| it == record.version)
        {
            record = Record { version: record.version + 1, value: Some(value) };
        }
        if operation.record != record {
            return Err(format!("no write has made version {version} as it was returned"));
        }
        if last_begin > Some(operation.ended) {
            return Err(format!(
                "an operation at version {version} ended before an earlier one began"
            ));
        }
        last_begin = last_begin.max(Some(operation.began));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const fn set(value: u64, if_version: Option<u64>) -> Option<Write> {
        Some(Write { value, if_version })
    }

    /// Checks a put of 7, and then these writes or gets, each with the version and the value in its response.
    fn is_accepted(steps: &[(Option<Write>, (u64, u64))]) -> bool {
        let (origin, first) = (Instant::now(), (set(7, None), (1, 7)));
        let operation = |(&(write, (version, value)), second)| {
            let (began, record) =
                (origin + Duration::from_secs(second), Record { version, value: Some(value) });
            Operation { key: 0, write, record, host: NodeId(1), began, ended: began }
        };
        check(&Vec::from_iter([&first].into_iter().chain(steps).zip(0..).map(operation))).is_ok()
    }

    #[test]
    fn stale_read_and_lost_or_repeated_write_are_rejected() {
        assert!(is_accepted(&[(set(8, None), (2, 8)), (None, (2, 8))]));
        assert!(!is_accepted(&[(set(8, None), (2, 8)), (None, (1, 7))]));
        assert!(!is_accepted(&[(set(8, None), (1, 8))]));
        assert!(!is_accepted(&[(set(8, None), (3, 8))]));
    }

    #[test]
    fn compare_and_set_takes_effect_exactly_at_its_version() {
        assert!(is_accepted(&[(set(8, Some(0)), (1, 7)), (set(9, Some(1)), (2, 9))]));
        assert!(!is_accepted(&[(set(8, Some(0)), (2, 8))]));
        assert!(!is_accepted(&[(set(8, Some(1)), (1, 7))]));
    }
}
