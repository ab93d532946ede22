//! The settings of a process.

use std::time::Duration;

use raft_core::{
    ApplyFailurePolicy, CompactionPolicy, FirstElection, FollowerProposals, FollowerReads, NodeId,
    Settings,
};
use raft_server_node::QueueLimits;

use super::shared::Shared;

/// Settings of one process: those of the others differ. The limits are small, so that logs are compacted and
/// followers need snapshots.
pub(super) fn random_settings(shared: &Shared) -> Settings {
    let mut settings = Settings::default();
    // The first membership pins the founders, and one of them may lose its disk before the first election.
    settings.first_election = FirstElection::Majority;
    settings.election_timeout_min = shared.millis(150..500);
    settings.heartbeat_interval = settings.election_timeout_min / 5;
    if shared.one_in(2) {
        settings.follower_proposals = FollowerProposals::Forward;
        settings.follower_reads = FollowerReads::ReadIndex;
    }
    settings.apply_failure = ApplyFailurePolicy::Retry;
    settings.awaits_outcomes = settings.election_timeout_min.as_millis() % 4 != 0;
    let is_thrifty = settings.election_timeout_min.as_millis() % 5 != 0;
    settings.thrifty_round_timeout = is_thrifty.then_some(settings.heartbeat_interval / 10);
    let mut compaction = CompactionPolicy::default();
    compaction.kept_entries_max = 5 + shared.below(100);
    compaction.kept_bytes_max = 1 << 10;
    compaction.follower_bytes_max = 1 << 10;
    compaction.snapshot_bytes_max = 1 << 8;
    settings.compaction = compaction;
    settings
}

/// Few clients make few entries, so most processes count as busy with two of them.
pub(super) fn queue_limits(election_timeout_min: Duration) -> QueueLimits {
    let mut limits = QueueLimits::default();
    if !election_timeout_min.as_millis().is_multiple_of(3) {
        limits.batch_unapplied_min = 2;
        limits.batch_delay_max = election_timeout_min / 10;
    }
    if election_timeout_min.as_millis().is_multiple_of(2) {
        limits.apply_delay_max = election_timeout_min / 10;
    }
    limits
}

/// Whether the nodes of a run introduce themselves and commit an identity. Those of the other runs behave as in a cluster with a
/// member of release 0.1.2.
pub(super) const fn has_history(seed: u64) -> bool {
    !seed.is_multiple_of(5)
}

/// Whether a node knows that its disk has much free space. The others do not measure it.
pub(super) const fn has_ample_space(node: NodeId) -> bool {
    !node.get().is_multiple_of(2)
}
