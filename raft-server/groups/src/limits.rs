//! What the groups of a host share, and what each gets.

use std::num::NonZero;
use std::thread;
use std::time::Duration;

use raft_core::Settings;
use raft_server_node::{Node, QueueLimits};
use raft_storage::shared_log::SharedLogOptions;

const MIB: u64 = 1 << 20;

/// The budgets of a host. Every number is at least 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct HostLimits {
    /// Bytes of entries that the groups together keep in memory. Beyond it they keep only those that are not durable, and a
    /// group with more than an equal share refuses proposals as busy. Default: 256 MiB.
    pub entry_bytes_max: u64,
    /// Elections at a time. Half of them are reserved for groups with requests. Default: 512.
    pub elections_max: usize,
    /// The largest window of entries on their way to one peer, for all groups together. The window follows what the link
    /// carries. Default: 32 MiB.
    pub link_bytes_max: u64,
    /// Snapshots that are sent at a time, each to another host. Default: 4.
    pub snapshots_sending_max: usize,
    /// States that are captured and written to snapshots at a time. Further groups wait in order. Default: 4.
    pub snapshots_capturing_max: usize,
    /// Snapshots that are received at a time. Further offers are refused, and their leaders retry. Default: 4.
    pub snapshots_receiving_max: usize,
    /// Threads that call state machines. Default: the number of cores.
    pub apply_threads: usize,
    /// Threads are added while calls block the others, until there are so many. Default: 256.
    pub apply_threads_max: usize,
    /// The queues of each group. Default: those of a single node, with at most 8 MiB in each.
    pub queues: QueueLimits,
    /// How long a request may take: see [`NodeBuilder::response_time_max`](raft_server_node::NodeBuilder::response_time_max),
    /// which also has the default.
    pub response_time_max: Option<Duration>,
    /// How long the end of a group, and of the host, waits for a call of a port. Default: 5 seconds.
    pub shutdown_time_max: Duration,
    /// When the space of the log is freed.
    pub log: SharedLogOptions,
}

impl Default for HostLimits {
    fn default() -> Self {
        let mut queues = QueueLimits::default();
        (queues.proposals_bytes_max, queues.reads_bytes_max) = (8 * MIB, 8 * MIB);
        (queues.pending_bytes_max, queues.inbox_bytes_max) = (8 * MIB, 8 * MIB);
        Self {
            entry_bytes_max: 256 * MIB,
            elections_max: 512,
            link_bytes_max: 32 * MIB,
            snapshots_sending_max: 4,
            snapshots_capturing_max: 4,
            snapshots_receiving_max: 4,
            apply_threads: thread::available_parallelism().map_or(2, NonZero::get),
            apply_threads_max: 256,
            queues,
            response_time_max: None,
            shutdown_time_max: Duration::from_secs(5),
            log: SharedLogOptions::default(),
        }
    }
}

impl HostLimits {
    /// The name of a limit that is zero.
    pub(crate) fn zero(&self) -> Option<&'static str> {
        let limits = [
            ("entry_bytes_max", self.entry_bytes_max == 0),
            ("elections_max", self.elections_max == 0),
            ("link_bytes_max", self.link_bytes_max == 0),
            ("snapshots_sending_max", self.snapshots_sending_max == 0),
            ("snapshots_capturing_max", self.snapshots_capturing_max == 0),
            ("snapshots_receiving_max", self.snapshots_receiving_max == 0),
            ("apply_threads", self.apply_threads == 0),
            ("apply_threads_max", self.apply_threads_max == 0),
        ];
        limits.into_iter().find_map(|(name, is_zero)| is_zero.then_some(name))
    }
}

/// Heartbeats cost time, and kept entries space, for each of thousands of groups. Small windows make turns fair.
pub(crate) fn group_settings() -> Settings {
    let mut settings = Node::settings();
    settings.election_timeout_min = Duration::from_secs(1);
    settings.heartbeat_interval = Duration::from_millis(200);
    settings.limits.unapplied_bytes_max = 8 * MIB;
    settings.limits.inflight_bytes_max = 4 * MIB;
    settings.limits.tail_bytes_max = 8 * MIB;
    settings.limits.apply_bytes_max = MIB;
    settings.compaction.kept_entries_max = 5_000;
    settings.compaction.kept_bytes_max = 4 * MIB;
    settings.compaction.follower_bytes_max = 16 * MIB;
    settings
}
