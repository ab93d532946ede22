//! The plan of a run: what the seed determines before the first event.

use std::ops::RangeInclusive;
use std::time::Duration;

use raft_core::{
    ApplyFailurePolicy, CommitNotification, FollowerProposals, FollowerReads, LeaseSettings, Prng,
    Settings,
};

use super::known_bug::KnownBug;
use super::size_limits::SizeLimits;

/// The rates of the clocks in runs with leases, in thousandths.
pub(super) const CLOCK_RATES: RangeInclusive<u64> = 980..=1_020;

/// What these rates make of 300 ms, the election timeout: below 12.3 ms.
const CLOCK_DRIFT_MAX: Duration = Duration::from_millis(15);

/// The shortest that is permitted with an election timeout of 300 ms.
const STALL_TIMEOUT: Duration = Duration::from_millis(600);

/// How often a kind of action happens in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Frequency {
    Never,
    Rarely,
    Frequently,
}

impl Frequency {
    fn draw(prng: &mut Prng) -> Self {
        *prng.pick(&[Self::Never, Self::Rarely, Self::Rarely, Self::Frequently])
    }

    /// The weight of the action in the draw of the next one.
    pub(super) const fn weight(self) -> u64 {
        match self {
            Self::Never => 0,
            Self::Rarely => 1,
            Self::Frequently => 10,
        }
    }
}

/// The plan of a run: its nodes, their settings, and the frequency of each kind of action.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    /// All nodes: the voters with which the cluster begins, and those that may be added.
    pub(super) nodes: usize,
    pub(super) spares: usize,
    pub(super) settings: NodeSettings,
    pub(super) disks_by_hand: bool,
    /// Writes take long, so that many are outstanding.
    pub(super) slow_disks: bool,
    pub(super) applies_by_hand: bool,
    pub(super) in_order: bool,
    pub(super) losses: Frequency,
    pub(super) duplicates: Frequency,
    pub(super) crashes: Frequency,
    pub(super) partitions: Frequency,
    /// Leaders are partitioned from the other nodes.
    pub(super) isolations: Frequency,
    /// Single messages are held and arrive later than others.
    pub(super) delays: Frequency,
    /// Held messages stay on their way for a large part of the run.
    pub(super) long_delays: bool,
    /// Whether a leader loses its followers one by one, and a node that crashes starts again at once. Then one
    /// campaigns already while another, to which the leader owes its lease, has just forgotten that.
    pub(super) erodes_leases: bool,
    pub(super) pauses: Frequency,
    pub(super) disk_faults: Frequency,
    pub(super) state_machine_faults: Frequency,
    pub(super) forced_inputs: Frequency,
    /// Batches, commands around the limit of their size, and unusual changes of the membership.
    pub(super) host_inputs: Frequency,
    pub(super) timers: Frequency,
    pub(super) commands: Frequency,
    pub(super) reads: Frequency,
    pub(super) transfers: Frequency,
    /// Changes of the membership.
    pub(super) membership_changes: Frequency,
    /// Nodes lose their disks.
    pub(super) wipes: Frequency,
    pub(super) snapshots: Frequency,
    /// Snapshots that nodes request are taken later.
    pub(super) snapshots_by_hand: bool,
    /// The data of snapshots in flight is damaged.
    pub(super) damages: Frequency,
    /// Snapshots arrive in chunks, and transfers are cut.
    pub(super) chunks: Frequency,
    pub(super) compaction: CompactionSettings,
    pub(super) size_limits: SizeLimits,
    /// When a disk without progress counts as stalled, if not by default.
    pub(super) stall_timeout: Option<Duration>,
}

/// What half of the runs concentrate on: the events that a rare defect needs are frequent, and those that
/// would hide it do not happen.
#[derive(Clone, Copy, Debug)]
enum Focus {
    /// Messages arrive much later, in other terms of the same leader.
    LateMessages,
    /// Followers restart while a leader that is cut off has a lease.
    Leases,
    /// Forwarded commands arrive again after their sender has restarted.
    ForwardedCommands,
    /// Snapshots replace logs that are still being written.
    Snapshots,
    /// Nodes lose their disks and return.
    Wipes,
}

/// How much of the log nodes keep.
#[derive(Clone, Copy, Debug)]
pub(super) struct CompactionSettings {
    entries: u64,
    follower_bytes: u64,
    snapshot_bytes: u64,
}

/// The settings of the nodes that differ between runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeSettings {
    pre_vote: bool,
    check_quorum: bool,
    follower_reads: FollowerReads,
    pub(super) follower_proposals: FollowerProposals,
    pub(super) leases: bool,
    spread: CommitNotification,
    policy: ApplyFailurePolicy,
    entries: usize,
    appends: usize,
    tail_bytes: u64,
    apply_bytes: u64,
}

impl Plan {
    pub(super) fn draw(prng: &mut Prng) -> Self {
        // The runs with a known bug have none of what is drawn here, and do not depend on it.
        let mut others = Prng::new(prng.clone().below(u64::MAX));
        let spares = *prng.pick(&[0, 0, 1, 2, 3]);
        Self {
            nodes: *prng.pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5, 7]) + spares,
            spares,
            settings: NodeSettings::draw(prng),
            disks_by_hand: !prng.one_in(4),
            slow_disks: false,
            applies_by_hand: prng.one_in(3),
            in_order: prng.one_in(3),
            losses: Frequency::draw(prng),
            duplicates: Frequency::draw(prng),
            crashes: Frequency::draw(prng),
            partitions: Frequency::draw(prng),
            isolations: Frequency::draw(prng),
            delays: Frequency::draw(prng),
            long_delays: false,
            erodes_leases: false,
            pauses: Frequency::draw(prng),
            disk_faults: Frequency::draw(prng),
            state_machine_faults: Frequency::draw(prng),
            forced_inputs: Frequency::draw(prng),
            host_inputs: Frequency::draw(&mut others),
            timers: *prng.pick(&[Frequency::Rarely, Frequency::Frequently]),
            commands: *prng.pick(&[Frequency::Rarely, Frequency::Frequently]),
            reads: *prng.pick(&[Frequency::Rarely, Frequency::Frequently]),
            transfers: Frequency::draw(prng),
            membership_changes: Frequency::draw(prng),
            wipes: Frequency::draw(prng),
            snapshots: Frequency::draw(prng),
            snapshots_by_hand: prng.one_in(2),
            damages: Frequency::draw(prng),
            chunks: Frequency::draw(prng),
            compaction: CompactionSettings::draw(prng),
            size_limits: SizeLimits::draw(&mut others),
            stall_timeout: *others.pick(&[None, None, Some(STALL_TIMEOUT)]),
        }
    }

    /// Makes half of the runs concentrate on one part of the algorithm.
    pub(super) fn concentrate(&mut self, prng: &mut Prng) {
        if prng.one_in(2) {
            return;
        }
        let focus = *prng.pick(&[
            Focus::LateMessages,
            Focus::Leases,
            Focus::ForwardedCommands,
            Focus::Snapshots,
            Focus::Wipes,
        ]);
        let (rarely, frequently) = (Frequency::Rarely, Frequency::Frequently);
        (self.pauses, self.disk_faults, self.state_machine_faults) =
            (Frequency::Never, Frequency::Never, Frequency::Never);
        match focus {
            Focus::LateMessages => {
                (self.delays, self.long_delays) = (frequently, true);
                (self.forced_inputs, self.commands) = (frequently, frequently);
                (self.membership_changes, self.wipes) = (Frequency::Never, Frequency::Never);
                self.snapshots = Frequency::Never;
            }
            Focus::Leases => {
                self.settings.leases = true;
                (self.isolations, self.crashes, self.timers) = (frequently, frequently, rarely);
                self.erodes_leases = prng.one_in(2);
                self.transfers = Frequency::Never;
                (self.membership_changes, self.wipes) = (Frequency::Never, Frequency::Never);
                self.disks_by_hand = false;
            }
            Focus::ForwardedCommands => {
                self.settings.follower_proposals = FollowerProposals::Forward;
                (self.delays, self.long_delays) = (frequently, true);
                (self.duplicates, self.crashes, self.commands) =
                    (frequently, frequently, frequently);
                (self.membership_changes, self.wipes) = (Frequency::Never, Frequency::Never);
            }
            Focus::Snapshots => {
                (self.snapshots, self.isolations) = (frequently, frequently);
                // A snapshot often covers the whole log of the leader.
                self.commands = rarely;
                (self.disks_by_hand, self.slow_disks) = (true, true);
                self.snapshots_by_hand = false;
                self.compaction = CompactionSettings::NONE_KEPT;
                (self.membership_changes, self.wipes) = (Frequency::Never, Frequency::Never);
            }
            Focus::Wipes => {
                (self.wipes, self.membership_changes) = (frequently, frequently);
                (self.delays, self.long_delays) = (frequently, true);
                (self.crashes, self.isolations) = (rarely, rarely);
            }
        }
    }

    /// Adapts the plan to a known bug, so that it shows sooner: a bug of leases gets leases, one of
    /// forwarded commands gets those, a bug of membership changes too. In other runs no member is added, removed or replaced, because
    /// these changes end many leaderships.
    pub(super) const fn suit(&mut self, known_bug: KnownBug) {
        self.host_inputs = Frequency::Never;
        self.size_limits = SizeLimits::LARGE;
        self.stall_timeout = None;
        if matches!(known_bug, KnownBug::ClocksDriftBeyondTheBound) {
            self.settings.leases = true;
            // A leader that is cut off keeps its lease while the others elect another one.
            self.isolations = Frequency::Frequently;
            self.timers = Frequency::Rarely;
            self.disks_by_hand = false;
        }
        self.settings.follower_proposals =
            if matches!(known_bug, KnownBug::TakesRepeatedCommandsForNewOnes) {
                FollowerProposals::Forward
            } else {
                FollowerProposals::Redirect
            };
        if matches!(known_bug, KnownBug::CountsByAnEarlierMembership) {
            self.membership_changes = Frequency::Frequently;
        } else if matches!(known_bug, KnownBug::WipedNodesKeepTheirIncarnation) {
            self.wipes = Frequency::Frequently;
        } else {
            self.nodes -= self.spares;
            self.spares = 0;
            self.membership_changes = Frequency::Never;
            self.wipes = Frequency::Never;
        }
    }
}

impl CompactionSettings {
    /// Followers that miss anything need a snapshot.
    const NONE_KEPT: Self = Self { entries: 0, follower_bytes: 0, snapshot_bytes: 0 };

    fn draw(prng: &mut Prng) -> Self {
        Self {
            entries: *prng.pick(&[0, 1, 3, 100_000]),
            // A small budget makes slow followers need a snapshot, and a second one.
            follower_bytes: *prng.pick(&[0, 0, 300, 1 << 28]),
            snapshot_bytes: *prng.pick(&[0, 300, 1 << 30]),
        }
    }

    pub(super) const fn adjust(self, settings: &mut Settings) {
        settings.compaction.kept_entries_max = self.entries;
        settings.compaction.follower_bytes_max = self.follower_bytes;
        settings.compaction.snapshot_bytes_max = self.snapshot_bytes;
    }
}

impl NodeSettings {
    fn draw(prng: &mut Prng) -> Self {
        Self {
            pre_vote: !prng.one_in(3),
            check_quorum: prng.one_in(2),
            leases: prng.one_in(3),
            follower_reads: *prng.pick(&[FollowerReads::ReadIndex, FollowerReads::Redirect]),
            // Of a copy: the schedules without forwarded commands do not depend on it.
            follower_proposals: *prng
                .clone()
                .pick(&[FollowerProposals::Forward, FollowerProposals::Redirect]),
            spread: *prng.pick(&[CommitNotification::NextMessage, CommitNotification::Immediate]),
            policy: *prng.pick(&[
                ApplyFailurePolicy::Retry,
                ApplyFailurePolicy::Retry,
                ApplyFailurePolicy::Halt,
            ]),
            entries: *prng.pick(&[1, 2, 3, 4096]),
            appends: *prng.pick(&[1, 2, 4, 256]),
            // A small tail makes the core fetch entries from the store.
            tail_bytes: *prng.pick(&[1, 64, 200, 1 << 26]),
            apply_bytes: *prng.pick(&[1, 100, 1 << 24]),
        }
    }

    pub(super) const fn adjust(self, settings: &mut Settings) {
        settings.pre_vote = self.pre_vote;
        settings.check_quorum = self.check_quorum || self.leases;
        if self.leases {
            settings.lease = Some(LeaseSettings { clock_drift_max: CLOCK_DRIFT_MAX });
        }
        settings.follower_reads = self.follower_reads;
        settings.follower_proposals = self.follower_proposals;
        // A part of the runs, without a draw of its own.
        settings.urgent_heartbeats = self.appends == 4;
        settings.awaits_outcomes = self.appends != 1;
        settings.thrifty_round_timeout = match self.entries {
            1 => Some(Duration::from_millis(1)),
            4096 => Some(Duration::from_millis(20)),
            _ => None,
        };
        settings.read_requests_confirm = self.entries == 4096;
        settings.commit_notification = self.spread;
        settings.apply_failure = self.policy;
        settings.limits.append_entries_max = self.entries;
        settings.limits.inflight_appends_max = self.appends;
        settings.limits.tail_bytes_max = self.tail_bytes;
        settings.limits.apply_bytes_max = self.apply_bytes;
    }
}
