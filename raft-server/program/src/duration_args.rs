//! Flags whose value is a duration.

use std::time::Duration;

use raft_core::durations::{self, FORMS};

/// For a flag at which a number without a unit is seconds.
pub fn seconds_or_time(text: &str) -> Result<Duration, String> {
    durations::parse_or_seconds(text).ok_or_else(|| format!("write seconds, or {FORMS}"))
}
