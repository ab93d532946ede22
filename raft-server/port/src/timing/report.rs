//! What is reported of a request.

use std::time::{Duration, Instant, SystemTime};

use raft_core::{LogIndex, NodeId};

use super::stages::Stage;
use super::trace_parent::TraceParent;

/// A request that has ended, and was slow or is traced.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestReport {
    /// What it requested, such as `Put`.
    pub method: &'static str,
    /// Who requested it.
    pub client: String,
    /// The beginning of its key, or of the first key of its range.
    pub key: Option<Vec<u8>>,
    /// Why it has no result, if it has none.
    pub failure: Option<String>,
    /// The entry of its command.
    pub entry: Option<LogIndex>,
    /// When it arrived.
    pub began: SystemTime,
    /// The time until its response was ready.
    pub time: Duration,
    /// The parts of that time, in their order.
    pub stages: Vec<StageTime>,
    /// How long this node has taken to write the entry to its log, or has been writing. A quorum may be quicker.
    pub log_write: Option<Duration>,
    /// Whether it has taken too long.
    pub is_slow: bool,
    /// Whether it is to be traced.
    pub is_traced: bool,
    /// The span of its client.
    pub parent: Option<TraceParent>,
}

/// A part of the time of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StageTime {
    /// What the request waited for.
    pub stage: Stage,
    /// How long.
    pub time: Duration,
}

/// When an entry passed each stage at one member, by the clock of that member. `None`: not yet, or too long ago.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberTimes {
    /// The member.
    pub node: NodeId,
    /// The entry.
    pub entry: LogIndex,
    /// When the member appended it, and began to write it.
    pub appended: Option<SystemTime>,
    /// When that write was durable.
    pub durable: Option<SystemTime>,
    /// When the member knew it to be committed.
    pub committed: Option<SystemTime>,
    /// When it was applied.
    pub applied: Option<SystemTime>,
    /// When the member reported this.
    pub reported: SystemTime,
}

/// The time of day of an instant in the past.
pub(super) fn time_of_day(instant: Instant) -> SystemTime {
    let now = SystemTime::now();
    now.checked_sub(instant.elapsed()).unwrap_or(now)
}
