//! What a node's handles and its driver share.
//!
//! The core is not shared: the driver owns it, and no lock is held across a step. A status is
//! published on request instead: a handle puts a request into the mailbox, which wakes the driver,
//! and the driver publishes the status at the end of its cycle, after everything that arrived
//! before the request. Without requests the status costs nothing, however short the cycles are, and
//! a status is as recent as one that was read from the core itself.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use raft_core::ports::{PeerRefusal, SnapshotMetadata};
use raft_core::{
    Config, Contradiction, Explanation, FollowerFinding, Identity, LogIndex, Membership, NodeId,
    Recovered, RoleKind, Round, Settings, Term, Timestamp,
};

use crate::error::StopReason;
use crate::history::{Conflict, HistoryStatus};
use crate::host::Host;
use crate::mailbox::{ApplyWaiters, LogHolds, Mailbox, ServiceMessages};
use crate::managed::view::ManagedView;
use crate::observation::counters::Counters;
use crate::observation::divergence::{Divergence, StateDigests};
use crate::observation::entry_times::EntryJournal;
use crate::observation::event_stream::EventSource;
use crate::observation::explanation::HostInsight;
use crate::observation::health::Health;
use crate::observation::peer_refusals::{PeerRefusals, RefusedBy};
use crate::observation::status::Leadership;
use crate::observation::vitals::{CoreView, Vitals};
use crate::peers::in_force::PublishedMembership;
use crate::prefetch::prefetch;
use crate::published::Published;
use crate::recordings::Keeper;
use crate::running_clock::RunningClock;
use crate::sleepers::Sleepers;
use crate::snapshots::Snapshots;

/// What a node's handles and its driver share.
pub(crate) struct Shared {
    pub(crate) identity: Identity,
    pub(crate) is_simulated: bool,
    pub(crate) is_witness: bool,
    pub(crate) managed: Option<Arc<ManagedView>>,
    /// `None` in a node that does not record.
    pub(crate) recordings: Option<Arc<Keeper>>,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) counters: Arc<Counters>,
    /// Taken when the node stops: a handle must not keep the store, and its lock, from the next start.
    snapshots: Mutex<Option<Arc<Snapshots>>>,
    /// What the store held then.
    last_snapshots: OnceLock<Vec<SnapshotMetadata>>,
    /// The streams of the events of the core.
    pub(crate) events: EventSource,
    /// When recent entries were written and applied.
    pub(crate) journal: EntryJournal,
    pub(crate) running_clock: Arc<RunningClock>,
    pub(crate) sleepers: Sleepers,
    pub(crate) service_messages: Arc<ServiceMessages>,
    /// What explains more than the core knows.
    pub(crate) insights: Mutex<Vec<Arc<dyn HostInsight>>>,
    /// As of the end of the driver's last cycle.
    pub(crate) leadership: Published<Leadership>,
    /// The term in which this node leads, once it has applied an entry of it.
    pub(crate) leading: Published<Option<Term>>,
    /// The last entry that the state machine has applied and flushed.
    pub(crate) applied: Published<LogIndex>,
    /// The commit index that the log store had. No read gets an older state.
    pub(crate) commit_at_start: LogIndex,
    pub(crate) apply_waiters: ApplyWaiters,
    pub(crate) log_holds: Arc<LogHolds>,
    /// The peers whose states differ from that of this node.
    pub(crate) divergences: Published<Vec<Divergence>>,
    pub(crate) digests: Published<StateDigests>,
    /// The leader whose log contradicts what is committed here.
    pub(crate) contradiction: Published<Option<Contradiction>>,
    pub(crate) health: Published<Health>,
    /// The best health among the voters, when this node last led without being healthy.
    pub(crate) best_health: Published<Health>,
    is_leaving: AtomicBool,
    /// What the program has said of itself.
    pub(crate) is_impaired: AtomicBool,
    /// The configuration in force.
    pub(crate) membership: Arc<PublishedMembership>,
    pub(crate) history: Published<HistoryStatus>,
    /// The peers that refuse this node.
    pub(crate) refusals: Arc<PeerRefusals>,
    /// The last status that the driver has published. One of many groups has none before the first request.
    status: Published<Option<Box<PublishedStatus>>>,
    started: Instant,
    /// Why the node has stopped, once its threads have ended and its ports are closed.
    pub(crate) stopped: Published<Option<StopReason>>,
}

/// The state of the core at one moment.
#[derive(Clone, Debug)]
pub(crate) struct PublishedStatus {
    pub(crate) raft: raft_core::Status,
    pub(crate) explanation: Explanation,
    pub(crate) leader_in_contact: Option<NodeId>,
    pub(crate) heartbeat_rounds: Option<(Round, Round)>,
    pub(crate) full_copies: Option<usize>,
    /// The last membership that is known to be committed.
    pub(crate) committed: Arc<Membership>,
    /// The voters that run on a new disk, and are not replaced yet.
    wiped: Vec<NodeId>,
    pub(crate) is_storage_stalled: bool,
    is_restoring: bool,
    /// Its health shows only the worse level, and a host may drain for days.
    pub(crate) stalls_while_leaving: bool,
    /// Whether it accepts no leadership for now, because it has served nobody as the leader.
    pub(crate) is_withdrawn: bool,
    /// False if the members have not agreed on a managed state machine, and the history has begun.
    pub(crate) may_be_managed: bool,
    /// Set at a leader that has long committed none of its entries: the voters that are low on space.
    pub(crate) stalled_commit: Option<Vec<NodeId>>,
    is_witness: bool,
    pub(crate) at: Instant,
}

/// Reports that the node has stopped when it is dropped, which also happens when the runtime drops
/// the driver.
#[derive(Debug)]
pub(crate) struct StopGuard {
    shared: Arc<Shared>,
    /// Why the driver has stopped, unless the runtime drops it.
    pub(crate) reason: Option<Box<StopReason>>,
}

impl Shared {
    /// The state shared around a core that has not made a step.
    pub(crate) fn new(
        identity: Identity,
        mailbox: Arc<Mailbox>,
        counters: Arc<Counters>,
        snapshots: Option<Arc<Snapshots>>,
        refusals: Arc<PeerRefusals>,
        log_holds: LogHolds,
        core: &raft_core::Node,
    ) -> Self {
        Self {
            identity,
            is_simulated: false,
            is_witness: core.config().is_witness(),
            managed: None,
            recordings: None,
            mailbox,
            counters,
            snapshots: Mutex::new(snapshots),
            last_snapshots: OnceLock::new(),
            events: EventSource::default(),
            journal: EntryJournal::new(),
            running_clock: Arc::default(),
            sleepers: Sleepers::default(),
            service_messages: Arc::default(),
            insights: Mutex::default(),
            leadership: Published::new(Leadership::of(core)),
            leading: Published::new(None),
            applied: Published::new(LogIndex::ZERO),
            commit_at_start: core.commit_index(),
            apply_waiters: ApplyWaiters::default(),
            log_holds: Arc::new(log_holds),
            divergences: Published::default(),
            digests: Published::default(),
            contradiction: Published::new(None),
            health: Published::default(),
            best_health: Published::default(),
            is_leaving: AtomicBool::new(false),
            is_impaired: AtomicBool::new(false),
            membership: Arc::new(PublishedMembership::of(core)),
            history: Published::default(),
            refusals,
            status: Published::new(Some(Box::new(PublishedStatus::of(core, Timestamp(0))))),
            started: Instant::now(),
            stopped: Published::new(None),
        }
    }

    /// Prefetches what most cycles use.
    pub(crate) fn prefetch(&self) {
        prefetch(&self.identity);
        prefetch(&self.log_holds);
        prefetch(&self.apply_waiters);
        prefetch(&self.commit_at_start);
        prefetch(&self.is_leaving);
        prefetch(&self.journal);
        prefetch(&self.applied);
        prefetch(&self.leading);
        prefetch(&self.leadership);
    }

    pub(crate) fn set_host(&mut self, host: &Host) {
        self.is_simulated = host.is_simulated();
        if host.pool.is_some() {
            // Thousands of groups would keep gigabytes of times.
            self.journal = EntryJournal::off();
            self.status.send(None);
        }
    }

    /// The node is about to stop. The driver notices that in its next cycle.
    pub(crate) fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    pub(crate) fn publish_status(&self, status: PublishedStatus) {
        self.status.send(Some(Box::new(status)));
    }

    /// Reads the last status. Without one it is that of an empty node, as old as this one.
    pub(crate) fn status<T>(&self, read: impl FnOnce(&PublishedStatus) -> T) -> T {
        self.status.read(|status| match status {
            Some(status) => read(status),
            None => {
                read(&PublishedStatus { at: self.started, ..PublishedStatus::empty(self.identity) })
            }
        })
    }

    /// Returns the contradiction if it is with a leader that was not published before.
    pub(crate) fn publish_contradiction(
        &self,
        found: Option<Contradiction>,
    ) -> Option<Contradiction> {
        let changed = self.contradiction.send_if_modified(|known| {
            let before = std::mem::replace(known, found);
            before.map(|before| before.term) != found.map(|found| found.term)
        });
        found.filter(|_| changed)
    }

    /// Notifies the subscribers if the leadership or the applied index has changed.
    pub(crate) fn publish_progress(&self, core: &raft_core::Node) {
        let (leadership, applied) = (Leadership::of(core), core.applied_index());
        // The first entry of a term comes after everything that earlier leaders have committed (Raft §8).
        let is_leading =
            leadership.role == RoleKind::Leader && core.term_at(applied) == Some(leadership.term);
        publish(&self.applied, applied);
        publish(&self.leading, (is_leading && !self.is_witness).then_some(leadership.term));
        publish(&self.leadership, leadership);
    }

    /// Waits until this entry is applied, and returns the last one that is. `None` if the node stops before.
    pub(crate) async fn applied_to(&self, index: LogIndex) -> Option<LogIndex> {
        let (mut applied, mut stopped) = (self.applied.subscribe(), self.stopped.subscribe());
        let _prompt = (*applied.borrow() < index).then(|| self.apply_waiters.add(&self.mailbox));
        let reached =
            async { applied.wait_for(|&last| last >= index).await.ok().map(|last| *last) };
        let has_stopped = async { drop(stopped.wait_for(Option::is_some).await) };
        tokio::select! {
            biased;
            last = reached => last,
            () = has_stopped => None,
        }
    }

    /// The refusals that the transport reports, and the peers of other histories.
    pub(crate) fn refused_by(&self) -> BTreeMap<NodeId, RefusedBy> {
        let refused = |conflict: Conflict| RefusedBy {
            refusal: match conflict {
                Conflict::EarlierRelease | Conflict::Unsupported(_) => PeerRefusal::Version,
                Conflict::OtherFounders => PeerRefusal::OtherBootstrap,
                Conflict::OtherHistory(_)
                | Conflict::OtherOrigin
                | Conflict::OtherKind
                | Conflict::RefusedByPeer => PeerRefusal::OtherHistory,
            },
            reason: conflict.to_string(),
        };
        let others = self.history.get().others.into_iter().map(|(peer, it)| (peer, refused(it)));
        self.refusals.current().into_iter().chain(others).collect()
    }

    /// `None` in a node that has no snapshot store, or has stopped.
    pub(crate) fn snapshots(&self) -> Option<Arc<Snapshots>> {
        self.snapshots.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The complete snapshots, ascending.
    pub(crate) fn list_snapshots(&self) -> Vec<SnapshotMetadata> {
        let listed = self.snapshots().map(|open| open.list());
        listed.or_else(|| self.last_snapshots.get().cloned()).unwrap_or_default()
    }

    pub(crate) fn close_snapshots(&self) {
        let _ = self.last_snapshots.set(self.list_snapshots());
        *self.snapshots.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

fn publish<T: PartialEq>(sender: &Published<T>, value: T) {
    if sender.read(|known| *known != value) {
        sender.send(value);
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("leadership", &self.leadership.get()).finish_non_exhaustive()
    }
}

impl PublishedStatus {
    /// The state at the core's time `now`.
    pub(crate) fn of(core: &raft_core::Node, now: Timestamp) -> Self {
        let mut raft = core.status();
        if raft.membership.has_record() {
            raft.membership = Arc::new(Membership::clone(&raft.membership).without_record());
        }
        Self {
            raft,
            explanation: core.explain(now),
            leader_in_contact: core.leader_in_contact(),
            heartbeat_rounds: core.heartbeat_rounds(),
            full_copies: core.full_copies(),
            committed: Arc::clone(core.committed_membership()),
            wiped: Vec::new(),
            is_storage_stalled: core.is_storage_stalled(),
            is_restoring: core.restoring_to().is_some(),
            stalls_while_leaving: false,
            is_withdrawn: false,
            may_be_managed: true,
            stalled_commit: None,
            is_witness: core.config().is_witness(),
            at: Instant::now(),
        }
    }

    pub(crate) fn vitals(&self) -> Vitals {
        Vitals::of(&CoreView {
            raft: &self.raft,
            explanation: &self.explanation,
            has_leader_contact: self.leader_in_contact.is_some(),
            is_storage_stalled: self.is_storage_stalled,
            is_restoring: self.is_restoring,
            stalls_while_leaving: self.stalls_while_leaving,
            stalled_commit: self.stalled_commit.as_deref(),
            is_witness: self.is_witness,
            wiped: &self.wiped,
            full_copies: self.full_copies,
        })
    }

    /// Notes the voters that have lost their disks, and takes them out of the full copies. The core takes them for silent.
    pub(crate) fn without_wiped(mut self, is_wiped: impl Fn(NodeId) -> bool) -> Self {
        let members = &self.raft.membership;
        self.wiped =
            members.voters.union(&members.outgoing).copied().filter(|&it| is_wiped(it)).collect();
        let Some(counted) = self.full_copies else { return self };
        let findings = &mut self.explanation.findings;
        let is_counted =
            |&node: &NodeId| !findings.contains(&FollowerFinding::BeyondWitness { node }.into());
        let wiped =
            self.raft.membership.full_voters().filter(is_counted).filter(|&it| is_wiped(it));
        let count = counted.saturating_sub(wiped.count());
        findings.extend(
            (counted >= 2 && count < 2).then(|| FollowerFinding::FullCopies { count }.into()),
        );
        Self { full_copies: Some(count), ..self }
    }

    fn empty(identity: Identity) -> Self {
        const INVARIANT: &str = "a node has run with this identity, and the defaults are valid";
        let config = Config::new(identity, 0, Settings::default()).expect(INVARIANT);
        let core = raft_core::Node::new(config, Recovered::default(), Timestamp(0));
        Self::of(&core.expect(INVARIANT), Timestamp(0))
    }
}

impl StopGuard {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, reason: None }
    }
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        drop(self.shared.mailbox.close());
        self.shared.leading.send(None);
        self.shared.close_snapshots();
        let reason = self.reason.take().map_or(StopReason::RuntimeEnded, |reason| *reason);
        self.shared.stopped.send(Some(reason));
    }
}
