//! What a host of many groups adds to its overview. Its size does not depend on the number of groups.

use std::cmp::Reverse;

use raft_server_protocol::wire::GroupOrder;
use serde::{Deserialize, Serialize};

/// The groups of a host, together.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostFigures {
    pub groups: u64,
    pub running: u64,
    pub leading: u64,
    pub asleep: u64,
    pub leaderless: u64,
    /// The groups that it leads without a connection to one of their voters.
    pub under_replicated: u64,
    pub is_draining: bool,
    /// The commands of its callers that were applied since its start.
    pub(crate) writes: u64,
    /// When the counters were read, since its start. Several overviews may share them.
    pub(crate) counted_at_milliseconds: u64,
    /// The most and the least lag of the slowest follower, among the groups that it leads.
    pub lag_entries: Option<[u64; 2]>,
    /// The first groups by [`GroupOrder::Load`].
    pub notable: Vec<GroupOverview>,
}

/// The member of a group on one host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupOverview {
    pub group: u64,
    pub host: u64,
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    /// `stopped`, `removed`, `stalled`, `no leader`, `no response`, or another problem of the member in words.
    pub problem: Option<String>,
    pub is_asleep: bool,
    /// The entries that it applies, rounded up.
    pub writes_per_second: u64,
    pub reads_per_second: u64,
    pub log_bytes: u64,
    pub snapshot_bytes: Option<u64>,
    /// The lag of its state machine or of its slowest follower, whichever is larger.
    pub lag_entries: u64,
}

/// The result of a drain, a resume or a decommission at one host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HostOutcome {
    pub remaining_groups: u64,
    /// Why groups remain.
    pub reason: Option<String>,
}

impl GroupOverview {
    /// The first groups in an order. Each group is represented by its member that comes first.
    pub fn first<'a>(
        members: impl IntoIterator<Item = &'a Self>,
        order: GroupOrder,
        count_max: usize,
    ) -> Vec<Self> {
        let mut members = Vec::from_iter(members);
        members.sort_by_key(|it| {
            let rank = match order {
                GroupOrder::Load if it.problem.is_some() => u64::MAX,
                GroupOrder::Load => it.writes_per_second.saturating_add(it.reads_per_second),
                GroupOrder::Size => it.log_bytes.saturating_add(it.snapshot_bytes.unwrap_or(0)),
                GroupOrder::Lag => it.lag_entries,
            };
            (Reverse(rank), it.group, it.leader != Some(it.host))
        });
        let mut seen = std::collections::BTreeSet::new();
        members.into_iter().filter(|it| seen.insert(it.group)).take(count_max).cloned().collect()
    }
}

/// The groups that an overview names.
pub(crate) const NOTABLE_MAX: usize = 10;
