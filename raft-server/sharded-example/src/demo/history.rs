//! Checks that a history is linearizable, key by key.
//!
//! The versions in the responses fix the order: the write of a version, its reads, the next write. So the check needs no
//! search. It goes from the last version to the first, and compares that order with the times. No two writes have the same
//! value.

use std::collections::BTreeMap;
use std::time::Instant;

use raft_core::NodeId;

use crate::shard::{Key, Record, Write};

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub(super) key: Key,
    /// `None` for a get.
    pub(super) write: Option<Write>,
    pub(super) began: Instant,
    /// `None` for a write that may take effect at any later time, or never.
    pub(super) outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) record: Record,
    pub(super) host: NodeId,
    pub(super) ended: Instant,
}

impl Operation {
    /// Whether it is a write that is known to have taken effect.
    pub(super) fn has_written(&self) -> bool {
        self.write.zip(self.outcome).is_some_and(|(write, it)| it.record.value == Some(write.value))
    }
}

pub(super) fn check(history: &[Operation]) -> Result<(), String> {
    let mut history = history.to_vec();
    history.sort_by_key(|operation| operation.key);
    history.chunk_by(|one, other| one.key == other.key).try_for_each(|operations| {
        let key = operations[0].key;
        check_key(operations).map_err(|reason| format!("key {key} is not linearizable: {reason}"))
    })
}

fn check_key(operations: &[Operation]) -> Result<(), String> {
    let (versions, mut unseen) = sort_into_versions(operations)?;
    // The first end of an operation that is later in the order. No operation begins after it.
    let mut deadline = None;
    for number in (0..=versions.keys().copied().max().unwrap_or(0)).rev() {
        let Some(version) = versions.get(&number) else {
            if number > 0 && !take_unseen_write(&mut unseen, number, deadline) {
                return Err(format!("no write can have made version {number}"));
            }
            continue;
        };
        for operations in [version.reads.as_slice(), version.write.as_slice()] {
            if operations.iter().any(|it| deadline.is_some_and(|deadline| it.began > deadline)) {
                return Err(format!(
                    "an operation at version {number} began after a later one ended"
                ));
            }
            let ends = operations.iter().filter_map(|it| Some(it.outcome?.ended));
            deadline = ends.chain(deadline).min();
        }
    }
    Ok(())
}

/// A version that some response has.
struct Version {
    value: Option<u64>,
    /// `None` only for version 0.
    write: Option<Operation>,
    /// A compare-and-set that fails is a read.
    reads: Vec<Operation>,
}

/// Also returns the writes with unknown outcomes whose values no response has.
fn sort_into_versions(
    operations: &[Operation],
) -> Result<(BTreeMap<u64, Version>, Vec<Operation>), String> {
    let may_have_written = operations.iter().filter(|it| it.outcome.is_none() || it.has_written());
    let mut writes: BTreeMap<_, _> =
        may_have_written.filter_map(|&it| Some((it.write?.value, it))).collect();
    let mut versions = BTreeMap::new();
    for &operation in operations {
        let Some(Outcome { record, .. }) = operation.outcome else { continue };
        let Record { version: number, value } = record;
        let version = versions.entry(number).or_insert_with(|| {
            let write = value.and_then(|value| writes.remove(&value));
            Version { value, write, reads: Vec::new() }
        });
        if version.value != value {
            return Err(format!("version {number} has two values"));
        }
        let is_initial = record == Record::default();
        if !version.write.map_or(is_initial, |it| can_make(&it, number)) {
            return Err(format!("no write can have made version {number}"));
        }
        if !operation.has_written() {
            if can_make(&operation, number.saturating_add(1)) {
                return Err(format!("a write to version {number} had no effect"));
            }
            version.reads.push(operation);
        }
    }
    Ok((versions, writes.into_values().collect()))
}

/// Prefers a compare-and-set, which fits no other version, and then the latest put: earlier versions have earlier deadlines.
fn take_unseen_write(unseen: &mut Vec<Operation>, version: u64, deadline: Option<Instant>) -> bool {
    let fits = |it: &Operation| can_make(it, version) && deadline.is_none_or(|end| it.began <= end);
    let rank = |it: &Operation| (it.write.and_then(|write| write.if_version), it.began);
    let best =
        (0..unseen.len()).filter(|&at| fits(&unseen[at])).max_by_key(|&at| rank(&unseen[at]));
    best.map(|at| unseen.swap_remove(at)).is_some()
}

fn can_make(operation: &Operation, version: u64) -> bool {
    let previous = operation.write.zip(version.checked_sub(1));
    previous.is_some_and(|(write, previous)| write.if_version.is_none_or(|it| it == previous))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A write or a get, and the version and the value in its response.
    type Step = (Option<Write>, Option<(u64, u64)>);

    const fn put(value: u64) -> Option<Write> {
        Some(Write { value, if_version: None })
    }

    const fn set_if(version: u64, value: u64) -> Option<Write> {
        Some(Write { value, if_version: Some(version) })
    }

    /// Why these operations, one after another, are not linearizable. Empty if they are.
    fn verdict(steps: &[Step]) -> String {
        let origin = Instant::now();
        let operation = |(&(write, response), second): (&Step, u64)| {
            let began = origin + Duration::from_secs(second);
            let record = response.map(|(version, value)| Record { version, value: Some(value) });
            let outcome = record.map(|record| Outcome { record, host: NodeId(1), ended: began });
            Operation { key: 0, write, began, outcome }
        };
        check_key(&steps.iter().zip(0..).map(operation).collect::<Vec<_>>())
            .err()
            .unwrap_or_default()
    }

    #[test]
    fn stale_read_is_rejected() {
        let steps = [(put(7), Some((1, 7))), (put(8), Some((2, 8))), (None, Some((1, 7)))];
        assert_eq!(verdict(&steps[..2]), "");
        assert_eq!(verdict(&steps), "an operation at version 1 began after a later one ended");
    }

    #[test]
    fn lost_write_is_rejected() {
        let steps = [(put(7), Some((1, 7))), (put(8), Some((1, 8)))];
        assert_eq!(verdict(&steps), "version 1 has two values");
    }

    #[test]
    fn write_with_an_unknown_outcome_takes_effect_at_most_once_and_not_before_it_began() {
        let unknown = (put(7), None);
        assert_eq!(verdict(&[unknown, (put(8), Some((1, 8))), (None, Some((2, 7)))]), "");
        assert_eq!(verdict(&[unknown, (put(8), Some((2, 8)))]), "");
        assert_ne!(verdict(&[unknown, (put(8), Some((3, 8)))]), "");
        assert_ne!(verdict(&[unknown, (None, Some((1, 7))), (None, Some((2, 7)))]), "");
        assert_ne!(verdict(&[(put(8), Some((2, 8))), unknown]), "");
        assert_ne!(verdict(&[(None, Some((1, 7))), unknown]), "");
    }

    #[test]
    fn compare_and_set_takes_effect_exactly_at_its_version() {
        let first = (put(7), Some((1, 7)));
        assert_eq!(
            verdict(&[first, (set_if(0, 8), Some((1, 7))), (set_if(1, 9), Some((2, 9)))]),
            ""
        );
        assert_ne!(verdict(&[first, (set_if(0, 8), Some((2, 8)))]), "");
        assert_ne!(verdict(&[first, (set_if(1, 8), Some((1, 7)))]), "");
    }
}
