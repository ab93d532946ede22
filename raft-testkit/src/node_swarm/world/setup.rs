//! What a seed chooses for a whole run.

use std::time::Duration;

use raft_core::{
    ApplyFailurePolicy, CommitNotification, FirstElection, FollowerProposals, FollowerReads,
    LeaseSettings, NodeId, Prng, Settings,
};
use raft_server_groups::HostLimits;
use raft_server_node::Node;
use serde::{Deserialize, Serialize};

use crate::node_swarm::settings::queue_limits;

/// Clocks of runs with leases differ by at most 4 %, and timeouts are below 600 ms.
pub(super) const LEASE: LeaseSettings =
    LeaseSettings { clock_drift_max: Duration::from_millis(50) };
pub(super) const ELECTION_MILLIS_MIN: u64 = 200;
pub(super) const RESERVE_BYTES: u64 = 1 << 20;
/// A large command takes a second on a narrow link, which is longer than any election timeout.
pub(super) const LARGE_BYTES: usize = 40_000;

/// What runs on the machines of a [`WorldSwarm`](super::WorldSwarm).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Deployment {
    /// Single nodes.
    #[default]
    Nodes,
    /// Single nodes with a managed state machine. Clients repeat their commands in sessions.
    Service,
    /// Hosts of several groups.
    Groups,
    /// Hosts of shards, which split, merge and move.
    Shards,
}

/// A runner that a [`WorldSwarm`](super::WorldSwarm) can choose. It brings its own setups, faults and rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Runner {
    /// [`Swarm`](crate::swarm::Swarm). Cores have no machines, so the world adds no fault.
    Cores,
    /// [`NodeSwarm`](crate::node_swarm::NodeSwarm).
    Nodes,
    /// [`GroupSwarm`](crate::node_swarm::GroupSwarm).
    Groups,
    /// [`OperatorSwarm`](crate::node_swarm::OperatorSwarm).
    Operator,
    /// [`ServiceTest`](crate::service::ServiceTest), around the world's state machine, or one with timers and followers.
    Service,
    /// [`ShardSwarm`](super::ShardSwarm). All its faults are steps of the world: its plans have a setup, and name no runner.
    #[serde(skip)]
    Shards,
}

/// The same for all machines. The founders are the first machines, and the witnesses the first founders.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Setup {
    pub(super) deployment: Deployment,
    /// Whether the run has only the faults and the rules of a [`ShardSwarm`](super::ShardSwarm).
    pub(super) is_mild: bool,
    pub(super) voters: u64,
    pub(super) witnesses: u64,
    /// The machines that wait to be added.
    pub(super) spares: u64,
    pub(super) groups: u64,
    pub(super) election_millis: u64,
    pub(super) pre_vote: bool,
    pub(super) check_quorum: bool,
    pub(super) has_leases: bool,
    pub(super) has_liveness: bool,
    pub(super) sleep_millis: Option<u64>,
    pub(super) spreads_leaders: bool,
    /// Whether the data of a member is deleted when it reports its removal.
    pub(super) deletes_removed: bool,
    pub(super) shares_engine: bool,
    pub(super) has_files: bool,
    /// Whether hosts are told the free space of their disks. Single nodes always are.
    pub(super) measures_disks: bool,
    pub(super) has_earlier_cluster: bool,
    pub(super) has_narrow_links: bool,
    /// Whether the state machines are slower than their clients.
    pub(super) is_overloaded: bool,
    /// Whether the clients pause for long, so that groups sleep.
    pub(super) is_quiet: bool,
    /// Whether the groups or shards of hosts have sessions, and are upgraded. Shards are then also backed up.
    #[serde(default)]
    pub(super) is_managed: bool,
    /// Whether shards lose their quorums in the end, and are recovered.
    #[serde(default)]
    pub(super) has_disaster: bool,
    /// Whether single nodes have self-repair.
    #[serde(default)]
    pub(super) repairs_itself: bool,
    /// Whether the last founder starts late. Single nodes then begin with `bootstrap`, and a majority elects without it.
    #[serde(default)]
    pub(super) has_late_founder: bool,
}

impl Deployment {
    pub(super) const ALL: [Self; 4] = [Self::Nodes, Self::Service, Self::Groups, Self::Shards];

    pub(super) const fn has_hosts(self) -> bool {
        matches!(self, Self::Groups | Self::Shards)
    }
}

impl Setup {
    pub(super) fn draw(deployment: Deployment, prng: &mut Prng) -> Self {
        let voters = *prng.pick(&[1, 2, 3, 3, 3, 4, 5, 5]);
        let has_witnesses = deployment != Deployment::Shards && voters > 1 && prng.one_in(3);
        let (pre_vote, check_quorum) = (!prng.one_in(10), !prng.one_in(10));
        let (has_hosts, is_overloaded) = (deployment.has_hosts(), prng.one_in(8));
        let has_files = prng.one_in(4);
        let setup = Self {
            deployment,
            is_mild: false,
            voters,
            witnesses: if has_witnesses { 1 + prng.below(voters / 2) } else { 0 },
            spares: 1 + prng.below(2),
            groups: if deployment == Deployment::Groups { 1 + prng.below(4) } else { 1 },
            election_millis: ELECTION_MILLIS_MIN + prng.below(400),
            pre_vote,
            check_quorum,
            has_leases: check_quorum && prng.one_in(3),
            has_liveness: has_hosts && !prng.one_in(5),
            sleep_millis: (has_hosts && pre_vote && check_quorum && prng.one_in(2))
                .then(|| prng.below(1_000)),
            spreads_leaders: has_hosts && prng.one_in(2),
            deletes_removed: prng.one_in(2),
            shares_engine: deployment == Deployment::Shards && !prng.one_in(3),
            has_files,
            // A host would measure the real disk of its files.
            measures_disks: !(has_hosts && !has_files && prng.one_in(2)),
            has_earlier_cluster: prng.one_in(4),
            has_narrow_links: prng.one_in(6),
            is_overloaded,
            is_quiet: !is_overloaded && prng.one_in(2),
            is_managed: false,
            has_disaster: deployment == Deployment::Shards,
            repairs_itself: false,
            has_late_founder: false,
        };
        // Without a draw of its own, so that each seed keeps its faults.
        let is_third = setup.election_millis.is_multiple_of(3);
        // Self-repair needs `create_cluster`, and so does a cluster that has to differ from an earlier one at once.
        let may_bootstrap = !has_hosts && !is_third && !setup.has_earlier_cluster;
        Self {
            is_managed: has_hosts && is_third,
            repairs_itself: !has_hosts && is_third,
            has_late_founder: may_bootstrap && setup.election_millis.is_multiple_of(7),
            ..setup
        }
    }

    /// Three voters of shards with the default rules of elections.
    pub(super) fn mild(prng: &mut Prng) -> Self {
        Self {
            is_mild: true,
            voters: 3,
            spares: prng.below(3),
            election_millis: 400 + prng.below(200),
            pre_vote: true,
            check_quorum: true,
            has_leases: false,
            has_liveness: true,
            has_files: false,
            measures_disks: true,
            has_earlier_cluster: false,
            has_narrow_links: false,
            is_overloaded: false,
            is_quiet: false,
            is_managed: false,
            has_disaster: false,
            has_late_founder: false,
            ..Self::draw(Deployment::Shards, prng)
        }
    }

    /// Of a plan with a [`Runner`], which has a setup of its own. Its steps name five machines.
    pub(super) fn of_runner() -> Self {
        Self { voters: 5, ..Self::default() }
    }

    pub(super) fn is_of_runner(&self) -> bool {
        *self == Self::of_runner()
    }

    /// The machines that run from the beginning.
    pub(super) const fn machines(&self) -> u64 {
        self.voters + self.spares
    }

    /// The machine that stays off until a healthy quorum needs a replacement.
    pub(super) const fn reserve(&self) -> NodeId {
        NodeId(self.machines() + 1)
    }

    pub(super) const fn is_witness(&self, node: NodeId) -> bool {
        node.get() <= self.witnesses
    }

    pub(super) const fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.election_millis)
    }

    /// How long a node may take for a request.
    pub(super) const fn response_time_max(&self) -> Duration {
        Duration::from_secs(if self.is_overloaded { 20 } else { 3 })
    }

    /// What it has, by name.
    pub(super) fn features(&self) -> impl Iterator<Item = &'static str> + use<> {
        let deployment = match self.deployment {
            Deployment::Nodes => "single nodes",
            Deployment::Service => "a service",
            Deployment::Groups => "groups",
            Deployment::Shards => "shards",
        };
        let features = [
            (true, deployment),
            (self.voters == 1, "one voter"),
            (self.voters == 2, "two voters"),
            (self.voters == 3, "three voters"),
            (self.voters == 4, "four voters"),
            (self.voters == 5, "five voters"),
            (self.witnesses > 0, "witnesses"),
            (!self.pre_vote, "no pre-vote"),
            (!self.check_quorum, "no check of the quorum"),
            (self.has_leases, "leases"),
            (self.has_liveness, "host liveness"),
            (self.sleep_millis.is_some(), "sleep"),
            (self.spreads_leaders, "leader balancing"),
            (self.deletes_removed, "deletion of removed members"),
            (self.shares_engine, "a shared engine"),
            (self.has_earlier_cluster, "an earlier cluster"),
            (self.has_files, "logs in files"),
            (!self.measures_disks, "disks that are not measured"),
            (self.has_narrow_links, "narrow links"),
            (self.is_quiet, "pauses of the clients"),
            (self.is_overloaded, "overload"),
            (self.is_managed, "sessions on hosts"),
            (self.repairs_itself, "self-repair"),
        ];
        features.into_iter().filter_map(|(has, name)| has.then_some(name))
    }

    /// Those of one process. The other processes share only what has to be equal.
    pub(super) fn settings(&self, prng: &mut Prng) -> Settings {
        let mut settings = Node::settings();
        settings.election_timeout_min = self.election_timeout();
        settings.heartbeat_interval = self.election_timeout() / 5;
        (settings.pre_vote, settings.check_quorum) = (self.pre_vote, self.check_quorum);
        settings.lease = self.has_leases.then_some(LEASE);
        if self.has_late_founder {
            settings.first_election = FirstElection::Majority;
        }
        if self.deployment != Deployment::Shards && prng.one_in(4) {
            settings.follower_proposals = FollowerProposals::Redirect;
            settings.follower_reads = FollowerReads::Redirect;
        }
        if prng.one_in(4) {
            settings.commit_notification = CommitNotification::Immediate;
        }
        settings.urgent_heartbeats = self.has_narrow_links || !prng.one_in(4);
        settings.thrifty_round_timeout = prng.one_in(2).then_some(settings.heartbeat_interval / 10);
        settings.read_requests_confirm = prng.one_in(2);
        settings.awaits_outcomes = !prng.one_in(4);
        settings.apply_failure = ApplyFailurePolicy::Retry;
        let compaction = &mut settings.compaction;
        compaction.kept_entries_max = *prng.pick(&[2, 10, 100]);
        compaction.kept_bytes_max = 1 << (10 + prng.below(10));
        compaction.follower_bytes_max = 1 << prng.below(20);
        compaction.snapshot_bytes_max = 1 << (8 + prng.below(12));
        if prng.one_in(4) {
            (settings.limits.append_entries_max, settings.limits.inflight_appends_max) = (8, 2);
        }
        if self.is_overloaded {
            // A long batch would look like a state machine that hangs.
            settings.limits.apply_bytes_max = 100;
        }
        settings
    }

    /// So small that groups wait for each other, and that the log is cleaned all the time.
    pub(super) fn limits(&self, prng: &mut Prng) -> HostLimits {
        let mut limits = HostLimits::default();
        limits.elections_max = *prng.pick(&[1, 8, 512]);
        limits.link_bytes_max = *prng.pick(&[1_000, 1 << 20]);
        limits.snapshots_sending_max = *prng.pick(&[1, 4]);
        limits.snapshots_capturing_max = limits.snapshots_sending_max;
        limits.snapshots_receiving_max = limits.snapshots_sending_max;
        limits.queues = queue_limits(Duration::from_millis(150 + prng.below(350)));
        limits.log.slack_bytes = 1 << 10;
        limits.response_time_max = Some(self.response_time_max());
        limits.shutdown_time_max = Duration::from_secs(1);
        limits
    }
}
