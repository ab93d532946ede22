//! The settings of a process.

use raft_core::{
    ApplyFailurePolicy, CompactionPolicy, FollowerProposals, FollowerReads, NodeId, Settings,
};

use super::shared::Shared;

/// Settings of one process: those of the others differ. The limits are small, so that logs are compacted and
/// followers need snapshots.
pub(super) fn random_settings(shared: &Shared) -> Settings {
    let mut settings = Settings::default();
    settings.election_timeout_min = shared.millis(150..500);
    settings.heartbeat_interval = settings.election_timeout_min / 5;
    if shared.one_in(2) {
        settings.follower_proposals = FollowerProposals::Forward;
        settings.follower_reads = FollowerReads::ReadIndex;
    }
    settings.apply_failure = ApplyFailurePolicy::Retry;
    settings.awaits_outcomes = settings.election_timeout_min.as_millis() % 4 != 0;
    let mut compaction = CompactionPolicy::default();
    compaction.kept_entries_max = 5 + shared.below(100);
    compaction.kept_bytes_max = 1 << 10;
    compaction.follower_bytes_max = 1 << 10;
    compaction.snapshot_bytes_max = 1 << 8;
    settings.compaction = compaction;
    settings
}

/// Whether a node knows that its disk has much free space. The others do not measure it.
pub(super) const fn has_ample_space(node: NodeId) -> bool {
    !node.get().is_multiple_of(2)
}
