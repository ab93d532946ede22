//! Times and numbers in sentences.

use std::time::Duration;

pub(super) use crate::trace::describe::span;

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A time on the common axis, as `--at` takes it.
pub(super) fn seconds(time: u64) -> String {
    format!("{:.3} s", Duration::from_nanos(time).as_secs_f64())
}

/// `1 message`, `2 messages`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A clause with a capital and a full stop.
pub(super) fn sentence(clause: &str) -> String {
    let mut letters = clause.chars();
    letters
        .next()
        .map(|it| it.to_ascii_uppercase())
        .into_iter()
        .chain(letters)
        .chain(['.'])
        .collect()
}
