//! What the handles of a host, its tasks and its groups share.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{GroupId, Identity, Membership, NodeId, Prng, Settings};
use raft_server_node::hosted::{Directories, SnapshotPermits, Vitals};
use raft_server_node::{
    CounterSums, HistoryId, NodeBuilder, NodeHandle, NodeThread, Problem, ProblemKind,
    SnapshotOptions, StopReason,
};
use raft_storage::SnapshotStores;
use tokio::sync::{Notify, watch};

use crate::connections::{UnknownGroups, Watcher};
use crate::error::describe;
use crate::limits::HostLimits;
use crate::log::LogQueue;
use crate::observation::{Finding, HostExplanation, HostStatus};
use crate::registry::{Phase, Registry};
use crate::scheduling::Scheduler;
use crate::threads::Machine;
use crate::unpoisoned::lock;

/// A write to the log that takes longer is a finding.
const SLOW_WRITE: Duration = Duration::from_millis(100);

/// So is a queue of so many groups that wait for their turn.
const LONG_QUEUE: usize = 1_024;

pub(crate) type AdjustHistory = Box<dyn Fn(NodeBuilder) -> NodeBuilder + Send + Sync>;
pub(crate) type AdjustSnapshots = Box<dyn Fn(SnapshotOptions) -> SnapshotOptions + Send + Sync>;

/// The parts of one host.
pub(crate) struct Parts {
    pub(crate) identity: Identity,
    pub(crate) settings: Settings,
    pub(crate) limits: HostLimits,
    /// Each start of a group gets its own.
    pub(crate) seeds: Mutex<Prng>,
    pub(crate) snapshot_permits: Arc<SnapshotPermits>,
    pub(crate) snapshot_options: AdjustSnapshots,
    pub(crate) history_options: Vec<AdjustHistory>,
    pub(crate) machine: Arc<Machine>,
    pub(crate) log: Arc<LogQueue>,
    /// Taken when the host stops: a handle must not keep their lock from the next start.
    pub(crate) snapshots: Mutex<Option<Arc<dyn SnapshotStores>>>,
    /// Emptied when the host stops: a handle must not keep a volume in use.
    pub(crate) directories: Mutex<Directories>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) unknown: Arc<UnknownGroups>,
    pub(crate) watcher: Arc<Watcher>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) started: tokio::time::Instant,
    /// The histories that are confirmed when their groups start.
    pub(crate) confirmed: Mutex<BTreeMap<GroupId, HistoryId>>,
    /// Each call of `recover` holds a clone.
    pub(crate) recoveries: Arc<()>,
    pub(crate) operating: Operating,
    pub(crate) shutdown: Notify,
    /// Set once all groups have stopped, and the stores and the transport are closed.
    pub(crate) stopped: watch::Sender<Option<StopReason>>,
}

/// The state behind the calls of an operator.
#[derive(Default)]
pub(crate) struct Operating {
    /// Notified by each drain and each resume.
    pub(crate) drain_changed: Notify,
    /// Held during a report.
    pub(crate) sums: tokio::sync::Mutex<CounterSums>,
    /// Held during a decommission.
    pub(crate) decommission: tokio::sync::Mutex<()>,
    /// Held while the groups are asked whether the host may be stopped.
    pub(crate) stop_question: tokio::sync::Mutex<()>,
    pub(crate) collects_removed: bool,
    /// The revocation lists of the transport and of the port for operators.
    #[cfg(feature = "quic")]
    pub(crate) shared_lists: raft_transport_quic::tls::SharedLists,
}

impl Parts {
    pub(crate) fn directories(&self) -> Directories {
        lock(&self.directories).clone()
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.scheduler.is_draining.load(Ordering::Relaxed)
    }

    /// Whether a host takes leaderships and members. A peer that drains or is low on space states that it leads the most groups.
    pub(crate) fn accepts_load(&self, host: NodeId) -> bool {
        if host == self.identity.node {
            return !self.is_draining() && !self.scheduler.is_low_on_space.load(Ordering::Relaxed);
        }
        let led = self.watcher.with(|it| it.peers().find(|&(peer, _)| peer == host)?.1);
        led.is_some_and(|it| it < u64::MAX)
    }

    /// Whether a peer could win an election. A transfer to any other one leaves its group without a leader for a while.
    pub(crate) fn could_win(&self, peer: NodeId, membership: &Membership) -> bool {
        self.watcher.with(|it| it.is_quorum_at(peer, membership, |_| true))
    }

    /// Whether a peer could also commit commands as the leader: it and a quorum that it reaches have space.
    pub(crate) fn could_commit(&self, peer: NodeId, membership: &Membership) -> bool {
        let mut short = self.watcher.peer_space.short_voters(membership);
        short.extend(
            self.scheduler.is_low_on_space.load(Ordering::Relaxed).then_some(self.identity.node),
        );
        !short.contains(&peer)
            && self.watcher.with(|it| it.is_quorum_at(peer, membership, |it| !short.contains(&it)))
    }

    /// The handles of the groups that are running, ascending.
    pub(crate) fn running(&self) -> Vec<NodeHandle> {
        self.registry.all().iter().filter_map(|(_, phase)| phase.handle().cloned()).collect()
    }

    /// Whether it has enough to do without groups that wake for a repair.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_recovering()
            || self.scheduler.hopeful_queued() > 0
            || self.machine.ready_drivers() >= LONG_QUEUE
    }

    /// How long a group that starts now listens before it campaigns: until the other hosts have reached this one, or a leader
    /// that has sent for the group sends again.
    pub(crate) fn listening_time(&self, group: GroupId, redial_time: Duration) -> Duration {
        let for_leader =
            self.settings.election_timeout_min * u32::from(self.unknown.has_leader(group));
        redial_time.saturating_sub(self.started.elapsed()).max(for_leader)
    }

    fn is_recovering(&self) -> bool {
        Arc::strong_count(&self.recoveries) > 1
    }

    pub(crate) fn status(&self) -> HostStatus {
        self.status_of(&self.registry.all())
    }

    pub(crate) fn explain(&self) -> HostExplanation {
        let (groups, unasked) = (self.registry.all(), Vitals::default());
        let members = groups.iter().filter_map(|(group, phase)| Some((*group, phase.handle()?)));
        let problems = members.flat_map(|(group, member)| {
            member.problems_with(&unasked).into_iter().map(move |problem| (group, problem))
        });
        self.explain_with(&groups, problems)
    }

    pub(crate) fn explain_with(
        &self,
        groups: &[(GroupId, Phase)],
        problems: impl Iterator<Item = (GroupId, Problem)>,
    ) -> HostExplanation {
        let status = self.status_of(groups);
        let stopped =
            self.stopped.borrow().as_ref().map(|reason| Finding::Stopped(describe(reason)));
        let findings = match stopped {
            Some(stopped) => vec![stopped],
            None => [
                self.findings_of_host(&status),
                findings_of_groups(groups, &status, self.is_recovering(), |it| {
                    self.lacks_leader(it)
                }),
                findings_of_problems(problems),
            ]
            .concat(),
        };
        HostExplanation { node: self.identity.node, status, findings }
    }

    pub(crate) fn status_of(&self, groups: &[(GroupId, Phase)]) -> HostStatus {
        let leaders =
            || groups.iter().filter_map(|(_, phase)| Some(phase.handle()?.leadership().leader));
        let (elections, elections_queued) = self.scheduler.election_counts();
        let (snapshots_sending, snapshots_queued) = self.watcher.wires.transfer_counts();
        let log = self.log.progress();
        let (passes, turns) = self.machine.pass_counts();
        HostStatus {
            passes,
            turns,
            groups: groups.len(),
            running: leaders().count(),
            leading: leaders().filter(|&leader| leader == Some(self.identity.node)).count(),
            without_leader: groups.iter().filter(|(_, phase)| self.lacks_leader(phase)).count(),
            asleep: self.watcher.slots.asleep(),
            elections,
            elections_queued,
            snapshots_sending,
            snapshots_queued,
            entry_bytes: self.scheduler.budget.entry_bytes.load(Ordering::Relaxed),
            log_syncs: log.syncs,
            log_changes: log.changes,
            log_bytes: log.usage.stored_bytes,
            log_live_bytes: log.usage.live_bytes,
            threads: self.machine.thread_count(),
            is_draining: self.is_draining(),
        }
    }

    /// A follower that sleeps keeps its leader while this host is cut off from all others.
    fn lacks_leader(&self, phase: &Phase) -> bool {
        let Some(member) = phase.handle() else { return false };
        member.leadership().leader.is_none_or(|leader| {
            leader != self.identity.node && !self.watcher.with(|it| it.is_connected(leader)) && {
                let membership = member.committed_membership();
                !self.watcher.with(|it| it.reaches_quorum(&membership))
            }
        })
    }

    fn findings_of_host(&self, status: &HostStatus) -> Vec<Finding> {
        let peers: Vec<_> = self.watcher.with(|watch| watch.peers().collect());
        let refusals = lock(&self.watcher.wires.refusals).clone();
        let unconnected = peers.into_iter().filter(|(_, leading)| leading.is_none());
        let mut findings: Vec<_> = unconnected
            .map(|(peer, _)| match refusals.get(&peer) {
                None if self.watcher.wires.lacks_address(peer) => Finding::PeerWithoutAddress(peer),
                refusal => Finding::PeerUnconnected(peer, refusal.cloned()),
            })
            .collect();
        let failed = self.watcher.wires.transport.get().map(|it| it.unconnected_peers());
        let failed = failed.into_iter().flatten().filter(|(peer, _)| !refusals.contains_key(peer));
        findings.extend(
            failed.filter_map(|(peer, error)| Some(Finding::ConnectionFailed(peer, error?))),
        );
        findings.extend(status.is_draining.then_some(Finding::Draining(status.leading)));
        let ready = self.machine.ready_drivers();
        findings.extend((ready >= LONG_QUEUE).then_some(Finding::Overloaded(ready)));
        let unknown = self.unknown.to_join(status.is_draining);
        findings.extend((unknown > 0).then_some(Finding::UnknownGroups(unknown)));
        findings.extend(self.unknown.shard_port().map(|it| it.findings()).unwrap_or_default());
        let unadmitted = self.watcher.unadmitted();
        findings.extend(
            unadmitted
                .first()
                .map(|it| Finding::NotAdmitted(unadmitted.len(), it.group, it.incarnation)),
        );
        let space = &self.log.space;
        let (free_bytes, reserve_bytes) = (space.free_bytes(), space.reserve_bytes);
        findings
            .extend(space.is_low().then_some(Finding::LowOnSpace { free_bytes, reserve_bytes }));
        let slow_write = self.log.progress().writing_for().filter(|&time| time >= SLOW_WRITE);
        findings.extend(slow_write.map(Finding::SlowLogWrite));
        let held = self.machine.held(NodeThread::Apply).into_iter().take(Finding::GROUPS_MAX);
        findings.extend(held.map(|(group, time)| Finding::StateMachineHeld(group, time)));
        let (bytes, bytes_max) = (status.entry_bytes, self.limits.entry_bytes_max);
        findings.extend((bytes > bytes_max).then_some(Finding::OverBudget { bytes, bytes_max }));
        findings
    }
}

fn findings_of_groups(
    groups: &[(GroupId, Phase)],
    status: &HostStatus,
    is_recovering: bool,
    lacks_leader: impl Fn(&Phase) -> bool,
) -> Vec<Finding> {
    let stopped = groups.iter().filter_map(|(group, phase)| match phase {
        Phase::Stored(reason) => Some(Finding::GroupStopped(*group, reason.clone()?)),
        Phase::Changing | Phase::Running(_) => None,
    });
    let unled = groups.iter().filter(|(_, phase)| lacks_leader(phase)).take(Finding::GROUPS_MAX);
    let leaderless: Vec<_> = unled.clone().map(|&(group, _)| group).collect();
    let refused = unled.filter_map(|(group, phase)| {
        let refusals = phase.handle()?.refusals().borrow().clone();
        let (peer, refused) = refusals.into_iter().next()?;
        Some(Finding::GroupRefused(*group, peer, refused.reason))
    });
    let stored = groups.iter().filter(|(_, phase)| matches!(phase, Phase::Stored(None))).count();
    let counted = [
        (
            stored,
            if is_recovering { Finding::Recovering(stored) } else { Finding::NotRecovered(stored) },
        ),
        (
            leaderless.len(),
            Finding::WithoutLeader(status.without_leader.max(leaderless.len()), leaderless),
        ),
        (status.elections_queued, Finding::ElectionsQueued(status.elections_queued)),
        (status.snapshots_queued, Finding::SnapshotsQueued(status.snapshots_queued)),
    ];
    let counted = counted.into_iter().filter_map(|(count, finding)| (count > 0).then_some(finding));
    let conflicts = groups.iter().filter_map(|(group, phase)| {
        let (peer, conflict) = phase.handle()?.history_now().others.pop_first()?;
        Some(Finding::GroupRefused(*group, peer, conflict.to_string()))
    });
    let conflicts = conflicts.take(Finding::GROUPS_MAX);
    let snapshots = groups.iter().flat_map(|(group, phase)| {
        let refused = phase.handle().map(|it| it.refused_snapshots()).unwrap_or_default();
        refused.into_iter().map(|refused| Finding::SnapshotRefused(*group, refused))
    });
    let findings = stopped.take(Finding::GROUPS_MAX).chain(counted).chain(refused);
    findings.chain(conflicts).chain(snapshots.take(Finding::GROUPS_MAX)).collect()
}

/// The most urgent problems of members, without the kinds that the host finds once for all its groups.
fn findings_of_problems(problems: impl Iterator<Item = (GroupId, Problem)>) -> Vec<Finding> {
    use ProblemKind::{
        CatchingUp, Conflict, DiskStalled, Excluded, LeaderSilent, LowOnSpace, NoLeader,
        NotAdmitted, Restoring, SnapshotRefused, Stopped, VoterUnconnected,
    };
    let is_of_host = |kind| {
        matches!(
            kind,
            Stopped | SnapshotRefused | Excluded | NotAdmitted | LowOnSpace | DiskStalled
        ) || matches!(
            kind,
            NoLeader | LeaderSilent | CatchingUp | Restoring | Conflict | VoterUnconnected
        )
    };
    let mut problems = Vec::from_iter(problems.filter(|(_, it)| !is_of_host(it.kind)));
    problems.sort_by_key(|(_, it)| it.kind);
    let first = problems.into_iter().take(Finding::GROUPS_MAX);
    first.map(|(group, problem)| Finding::GroupProblem(group, problem)).collect()
}
