//! The figures of a host.

use std::fmt;

/// The figures of a host at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize)]
#[non_exhaustive]
pub struct HostStatus {
    /// The groups in its log.
    pub groups: usize,
    /// Those that run.
    pub running: usize,
    /// Those that it leads.
    pub leading: usize,
    /// Those that run, and know no leader.
    pub without_leader: usize,
    /// Those that sleep.
    pub asleep: usize,
    /// The groups that campaign.
    pub elections: usize,
    /// The groups that wait for their turn to campaign.
    pub elections_queued: usize,
    /// The snapshots that it sends.
    pub snapshots_sending: usize,
    /// The snapshots that wait for their turn.
    pub snapshots_queued: usize,
    /// Bytes of entries in memory.
    pub entry_bytes: u64,
    /// The syncs of its log since its start.
    pub log_syncs: u64,
    /// The changes of groups that those have made durable.
    pub log_changes: u64,
    /// Bytes of records in its log.
    pub log_bytes: u64,
    /// Those that are still needed.
    pub log_live_bytes: u64,
    /// The threads of its pools.
    pub threads: usize,
    /// Whether it [leaves all leaderships to other hosts](crate::GroupHost::drain).
    pub is_draining: bool,
    /// The passes of its workers since its start.
    pub passes: u64,
    /// The turns that groups have had in those passes.
    pub turns: u64,
}

impl fmt::Display for HostStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { groups, running, leading, asleep, .. } = self;
        write!(f, "{running} of {groups} groups run; this host leads {leading}, and {asleep} sleep")
    }
}
