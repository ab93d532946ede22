//! What a seed chooses for a whole run.

use std::time::Duration;

use raft_core::Settings;
use raft_server_groups::HostLimits;

use crate::node_swarm::settings::{queue_limits, random_settings};
use crate::node_swarm::shared::Shared;

/// The same for all hosts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) seed: u64,
    pub(super) hosts: u64,
    pub(super) groups: u64,
    pub(super) election_timeout: Duration,
    pub(super) sleep_after: Option<Duration>,
    pub(super) spreads_leaders: bool,
}

impl Setup {
    pub(super) fn draw(seed: u64, world: &Shared) -> Self {
        Self {
            seed,
            hosts: 3 + world.below(3),
            groups: 2 + world.below(6),
            election_timeout: world.millis(400..800),
            sleep_after: (!world.one_in(4)).then(|| world.millis(0..1_000)),
            spreads_leaders: world.one_in(3),
        }
    }

    /// Whether processes without host liveness, as of release 0.1.2, run among the others.
    pub(super) const fn is_mixed(&self) -> bool {
        self.seed % 4 == 3
    }

    /// Those of one process. Only the times are those of the others.
    pub(super) fn settings(&self, world: &Shared) -> Settings {
        let mut settings = random_settings(world);
        settings.election_timeout_min = self.election_timeout;
        settings.heartbeat_interval = self.election_timeout / 5;
        settings.compaction.kept_entries_max = 2 + world.below(10);
        settings
    }

    /// So small that groups wait for each other, and that the log is cleaned all the time.
    pub(super) fn limits(&self, world: &Shared) -> HostLimits {
        let mut limits = HostLimits::default();
        limits.entry_bytes_max = world.random(|prng| *prng.pick(&[100, 1_000, 1 << 20]));
        limits.elections_max = world.random(|prng| *prng.pick(&[1, 8, 512]));
        limits.link_bytes_max = world.random(|prng| *prng.pick(&[1_000, 1 << 20]));
        limits.snapshots_sending_max = world.random(|prng| *prng.pick(&[1, 4]));
        limits.snapshots_capturing_max = limits.snapshots_sending_max;
        limits.snapshots_receiving_max = limits.snapshots_sending_max;
        limits.queues = queue_limits(world.millis(150..500));
        limits.log.slack_bytes = 1 << 10;
        // A clock may run at half the rate, and clients wait for 5 seconds.
        limits.response_time_max = Some(Duration::from_secs(2));
        limits.shutdown_time_max = Duration::from_secs(1);
        limits
    }
}
