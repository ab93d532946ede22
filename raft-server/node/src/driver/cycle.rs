//! The driver, which owns the core, and its cycle.

use std::ops::ControlFlow;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::Transport;
use raft_core::{Effect, HaltReason, Input, Timestamp};
use raft_inline_tasks::end_turn;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::announcements::Announcements;
use super::clock_questions::ClockQuestions;
use super::connections::Connections;
use super::digests::DigestComparison;
use super::forwarded_commands::ForwardedCommands;
use super::forwarding::Forwarding;
use super::handover::Handover;
use super::health_watch::HealthWatch;
use super::incidents::Incidents;
use super::next_apply::{LogProgress, NextApply};
use super::next_batch::NextBatch;
use super::pauses::Pauses;
use super::pending_requests::PendingRequests;
use super::review::Review;
use super::snapshots::SnapshotDispatch;
use super::spare_memory::SpareMemory;
use super::stored_commit::StoredCommit;
use super::surroundings::surroundings;
use super::waiting::Waiting;
use super::witness_space::WitnessSpace;
use crate::clock::Clock;
use crate::error::StopReason;
use crate::hosted::Schedule;
use crate::life::Life;
use crate::mailbox::{ApplierReport, Arrivals};
use crate::observation::counters::Counters;
use crate::observation::event_log::EventLog;
use crate::observation::status::Leadership;
use crate::panic_message::panic_message;
use crate::peers::peer_set::PeerSet;
use crate::shared::{Shared, StopGuard};
use crate::threads::Threads;
use crate::threads::log_reader::ReadTask;

/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::node::driver";

/// With more pending requests the load is not low.
pub(super) const INLINE_REQUESTS_MAX: usize = 8;

/// Steps the core with everything that arrives and dispatches the effects, until the node stops.
///
/// Fields are dropped in the order of declaration: the transport is closed and the threads have
/// ended when the guard reports that the node has stopped. The parts that only a review uses are in boxes, so that a
/// pass does not prefetch them.
pub(crate) struct Driver {
    pub(super) core: Box<raft_core::Node>,
    pub(super) clock: Clock,
    /// The core's time in the current cycle.
    pub(super) now: Timestamp,
    pub(super) review: Review,
    pub(super) pauses: Pauses,
    /// `None` unless the node is one of the groups of a host.
    pub(super) schedule: Option<Box<dyn Schedule>>,
    pub(super) incidents: Incidents,
    /// The content of the mailbox; empty between cycles, and `None` then in a host of many groups.
    pub(super) arrivals: Option<Box<Arrivals>>,
    /// Empty between steps.
    pub(super) effects: Vec<Effect>,
    /// Notified at the end of the cycle in which the core has taken their admin commands.
    pub(super) taken_commands: Vec<oneshot::Sender<()>>,
    pub(super) next_batch: NextBatch,
    next_apply: NextApply,
    pub(super) announcements: Announcements,
    pub(super) spare_memory: SpareMemory,
    pub(super) requests: PendingRequests,
    pub(super) forwarding: Forwarding,
    pub(super) forwarded: ForwardedCommands,
    pub(super) digests: Box<DigestComparison>,
    pub(super) health: HealthWatch,
    /// `None` unless the node is a witness.
    pub(super) witness_space: Option<Box<WitnessSpace>>,
    pub(super) handover: Handover,
    pub(super) stored_commit: StoredCommit,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) peers: Box<PeerSet>,
    pub(super) life: Box<Life>,
    pub(super) waiting: Option<Box<Waiting>>,
    pub(super) threads: Threads,
    pub(super) snapshots: SnapshotDispatch,
    events: Box<EventLog>,
    pub(super) counters: Arc<Counters>,
    /// The leadership at the end of the last cycle.
    pub(super) leadership: Leadership,
    /// Set when the core has halted.
    pub(super) halt: Option<Box<HaltReason>>,
    pub(super) drain_time_max: Duration,
    /// When a shutdown no longer waits for pending requests; set once a shutdown was requested.
    pub(super) drain_deadline: Option<Instant>,
    pub(super) shared: Arc<Shared>,
    pub(super) stop: StopGuard,
}

impl Driver {
    /// A driver for a core that has not made a step. A shutdown waits at most `drain_time_max` for
    /// pending requests.
    pub(crate) fn new(
        shared: Arc<Shared>,
        core: raft_core::Node,
        clock: Clock,
        connections: Connections,
        threads: Threads,
        requests: PendingRequests,
        drain_time_max: Duration,
    ) -> Self {
        let Connections { transport, peers, life } = connections;
        if let Some(simulation) = clock.host().simulation() {
            simulation.core_started(&core);
        }
        shared.service_messages.connect(&transport);
        let counters = Arc::clone(&shared.counters);
        Self {
            leadership: Leadership::of(&core),
            incidents: Incidents::new(shared.recordings.clone(), &core),
            stored_commit: StoredCommit::new(core.commit_index()),
            core: Box::new(core),
            now: clock.now(),
            pauses: Pauses::new(clock.now(), Arc::clone(&shared.running_clock)),
            clock,
            review: Review::default(),
            schedule: None,
            arrivals: None,
            effects: Vec::new(),
            taken_commands: Vec::new(),
            next_batch: NextBatch::new(shared.mailbox.limits()),
            next_apply: NextApply::new(shared.mailbox.limits().apply_delay_max),
            announcements: Announcements::default(),
            spare_memory: SpareMemory::new(),
            requests,
            forwarding: Forwarding::new(shared.identity, Arc::clone(&shared.service_messages)),
            forwarded: ForwardedCommands::new(true),
            digests: Box::new(DigestComparison::new(Arc::clone(&shared))),
            health: HealthWatch::default(),
            witness_space: None,
            handover: Handover::default(),
            transport,
            peers: Box::new(peers),
            life,
            waiting: None,
            threads,
            snapshots: SnapshotDispatch::new(shared.snapshots(), Arc::clone(&shared.mailbox)),
            events: Box::new(EventLog::new(Arc::clone(&counters), shared.events.publisher())),
            counters,
            halt: None,
            drain_time_max,
            drain_deadline: None,
            stop: StopGuard::new(Arc::clone(&shared)),
            shared,
        }
    }

    /// Runs a cycle. A panic of the core or the transport stops this node only.
    pub(super) fn guarded_cycle(&mut self, now: Timestamp) -> ControlFlow<StopReason> {
        panic::catch_unwind(AssertUnwindSafe(|| self.cycle(now))).unwrap_or_else(|panic| {
            let message = panic_message(panic.as_ref());
            ControlFlow::Break(StopReason::Panicked { part: "core or transport", message })
        })
    }

    /// Steps the core with all arrivals, then passes the collected work to the threads. Completions
    /// and messages come before requests, so that one append carries the consequences of all.
    fn cycle(&mut self, now: Timestamp) -> ControlFlow<StopReason> {
        let mut arrivals = self.arrivals.take().unwrap_or_default();
        self.shared
            .managed
            .iter()
            .for_each(|it| self.review.on_version_wanted(it.version_wanted()));
        self.review.begin_cycle(now, arrivals.has_rare);
        let has_paused = self.advance_time(now);
        let applied = self.core.applied_index();
        if let Some((from, last)) = self.shared.log_holds.pass_on(&mut self.core) {
            self.threads.read(ReadTask::Weigh(from, last, Arc::clone(&self.shared.log_holds)));
        }
        self.requests.end_old(self.now, self.leadership.leader);
        if self.requests.len() > INLINE_REQUESTS_MAX || arrivals.has_large_outputs() {
            // The thread that polls the driver must not go on to write these responses.
            end_turn();
        }
        self.step_completions(&mut arrivals);
        if arrivals.has_rare {
            self.step_snapshots(&mut arrivals);
        }
        self.examine_health(has_paused);
        self.step_messages(&mut arrivals);
        self.review.is_on |= self.review.is_flagged;
        if self.review.is_on {
            self.step_rare_concerns(&mut arrivals);
        }
        self.step_requests(&mut arrivals);
        let is_idle = self.spare_memory.on_cycle(&mut self.core, self.now);
        self.step_tick();
        if self.handover.is_in_progress() {
            self.step_forwarded();
        }
        self.step_handover();
        self.step_announcements();
        self.step_replay();
        self.step_stored_commit();
        self.step_shedding();
        if self.review.is_on {
            self.step_spare_snapshot();
        }
        self.snapshots.capture(&mut self.threads);
        self.submit();
        self.counters.pending.set(self.requests.len() as u64);
        self.counters.pending_proposals.set(self.requests.proposals() as u64);
        if self.review.is_on {
            self.publish(&mut arrivals);
            self.forwarding.respond(&*self.transport);
        } else if Leadership::of(&self.core) != self.leadership {
            self.review.is_flagged = true;
        } else if self.core.applied_index() != applied {
            self.shared.publish_progress(&self.core);
        }
        self.send_vitals();
        self.incidents.on_cycle(self.now, &mut self.core, &self.shared, has_paused, &mut arrivals);
        let outcome = self.check_stop(&mut arrivals);
        arrivals.reset_weights();
        self.arrivals = (self.schedule.is_some() || !is_idle).then_some(arrivals);
        if self.is_resting() {
            self.shared.running_clock.on_rest();
        }
        if is_idle && !self.watches_leader() || self.is_resting() {
            self.shrink();
        }
        outcome
    }

    /// Returns whether the node has paused since its last cycle.
    fn advance_time(&mut self, now: Timestamp) -> bool {
        let was_muted = self.is_muted();
        self.now = now;
        let was_resting = self.is_resting();
        if was_resting || was_muted {
            self.pauses.excuse(self.now);
        }
        if self.pauses.delays_heartbeats(self.now, &self.core) {
            self.counters.late_heartbeats.add(1);
        }
        let has_paused =
            self.pauses.on_cycle(self.now, &mut self.core, self.review.is_on || was_resting);
        if self.review.is_on {
            self.shared.sleepers.on_cycle(Instant::now());
        }
        has_paused
    }

    fn step_rare_concerns(&mut self, arrivals: &mut Arrivals) {
        self.step_life(arrivals);
        let clocks = ClockQuestions { shared: &self.shared, host: self.clock.host() };
        self.forwarding.take(arrivals, self.now, &self.core, &*self.transport, clocks);
        self.digests.take(arrivals, self.now, &self.core, &*self.transport);
        self.snapshots.on_files_messages(&mut arrivals.files_messages, self.now, &*self.transport);
        self.step_health(arrivals);
    }

    fn step_spare_snapshot(&mut self) {
        if let Some(input) = self.snapshots.remove_spare(&self.core, self.now, &mut self.threads) {
            self.step(input);
        }
    }

    /// Lets a simulation run what only a review does, to see that the last cycle was right to skip it.
    pub(super) fn offer_skipped_review(&mut self) {
        let Some(simulation) = self.clock.host().shared_simulation() else { return };
        simulation.review_skipped(&mut || {
            let arrivals = &mut Arrivals::default();
            self.step_rare_concerns(arrivals);
            self.hold_requests(arrivals);
            self.step_spare_snapshot();
            self.publish(arrivals);
            self.forwarding.respond(&*self.transport);
        });
    }

    /// Passes the collected work to the threads, except for entries that may wait for further ones.
    fn submit(&mut self) {
        self.threads.submit();
        let may_wait = self.next_apply.may_wait(LogProgress::of(&self.core), self.now)
            && self.requests.is_empty()
            && self.shared.apply_waiters.is_empty()
            && self.threads.has_only_entries_for_applier();
        if !may_wait {
            self.next_apply.clear();
            self.threads.submit_to_applier();
        }
    }

    /// Steps the core with one input and dispatches the effects in their order. Messages are sent
    /// at once; work for the threads is collected until the end of the cycle.
    pub(super) fn step(&mut self, input: Input) {
        if let Some(schedule) = &mut self.schedule {
            schedule.before_step(&mut self.core, self.now, &input);
        }
        let observed = self.clock.host().simulation().map(|simulation| (simulation, input.clone()));
        self.core.step(self.now, input, &mut self.effects);
        if let Some((simulation, input)) = observed {
            simulation.core_stepped(&input, &self.effects, &self.core);
        }
        self.life.on_step(surroundings!(self));
        if self.effects.iter().any(|effect| matches!(effect, Effect::Respond(_))) {
            // A caller on another thread may look at the leadership before this cycle ends.
            self.shared.publish_progress(&self.core);
        }
        let mut sent = 0;
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Send(message) => {
                    sent += 1;
                    self.announcements.on_send(&message);
                    if let Some(message) = self.handover.on_send(message) {
                        self.life.send(message, false, surroundings!(self));
                    }
                }
                Effect::SendUrgent(message) => {
                    sent += 1;
                    self.life.send(message, true, surroundings!(self));
                }
                Effect::Persist(persist) => {
                    self.shared.journal.on_persist(persist.id, &persist.entries);
                    self.stored_commit.on_persist(&persist);
                    self.witness_space.iter_mut().for_each(|it| it.on_persist(&persist));
                    self.threads.persist(persist);
                }
                Effect::FetchEntries(fetch) => self.threads.read(ReadTask::Fetch(fetch)),
                Effect::Apply(committed) => {
                    self.shared.journal.on_apply(committed.entries());
                    self.next_apply.add(committed.entries(), self.now);
                    self.threads.apply(committed);
                }
                Effect::Compact(up_to) => {
                    self.threads.compact(up_to);
                    self.snapshots.on_compacted(up_to.index, &*self.transport, &mut self.threads);
                }
                Effect::TakeSnapshot => self.snapshots.take(),
                Effect::SendSnapshot(message) => {
                    self.review.is_flagged = true;
                    self.snapshots.send(message, self.now, &*self.transport)
                }
                Effect::RestoreSnapshot(last) => self.threads.restore(last),
                Effect::Respond(response) => {
                    if let Some(query) = self.requests.respond(response) {
                        self.threads.query(response.id, query);
                    }
                }
                Effect::Event(event) => {
                    self.review.is_flagged = true;
                    self.peers.on_event(&event, &self.core);
                    self.handover.on_event(&event, &self.core, self.now);
                    self.incidents.on_event(self.now, &event);
                    self.events.record(event);
                }
                Effect::Halt(reason) => self.halt = Some(Box::new(reason)),
            }
        }
        self.counters.messages_sent.add(sent);
    }

    fn step_completions(&mut self, arrivals: &mut Arrivals) {
        if let Some(report) = self.clock.host().simulation().and_then(|host| host.take_report()) {
            self.step_in_turn(report);
        }
        if let Some(id) = arrivals.persisted.take() {
            self.shared.journal.on_persisted(id);
            self.step(Input::Persisted(id));
        }
        for fetched in arrivals.fetched.drain(..) {
            self.step(Input::EntriesFetched(fetched));
        }
        for report in arrivals.applier_reports.drain(..) {
            if let ApplierReport::Applied { last, .. } = report {
                self.shared.journal.on_applied(last);
            }
            if let Some(input) = self.requests.complete(report) {
                if let Input::ApplyFailed(failure) = &input {
                    // Comes before the entries that the core emits again in this step or later.
                    self.threads.resume_apply(failure.index);
                }
                self.step(input);
            }
        }
    }

    /// Comes after the completions: a snapshot covers entries whose application they report.
    fn step_snapshots(&mut self, arrivals: &mut Arrivals) {
        for report in arrivals.snapshot_reports.drain(..) {
            let received = report.received();
            for input in self.snapshots.complete(report, &self.core, &mut self.threads) {
                if let Input::Message(message) = input {
                    self.step_message(message);
                } else {
                    self.step(input);
                }
            }
            if let Some(last) = received {
                self.snapshots.on_handled(last, &self.core, &mut self.threads);
            }
        }
        for request in arrivals.snapshot_requests.drain(..) {
            self.snapshots.request(request, self.core.applied_index(), &mut self.threads);
        }
    }

    /// Publishes the leadership if it has changed, and the status if it was requested. Admin
    /// commands return after that, so that their callers find the leadership that they cause.
    fn publish(&mut self, arrivals: &mut Arrivals) {
        let leadership = Leadership::of(&self.core);
        if leadership != self.leadership {
            if leadership.leader != self.leadership.leader {
                self.counters.leader_changes.add(1);
                self.counters.leaders_seen.add(u64::from(leadership.leader.is_some()));
            }
            self.leadership = leadership;
            self.snapshots.on_role(leadership.role, &*self.transport);
            // An idle follower has an old sample of its free space. This has it renewed before the first tick.
            self.snapshots.limit_log(&mut self.core, self.clock.host());
        }
        self.shared.publish_progress(&self.core);
        if let Some(found) = self.shared.publish_contradiction(self.core.contradiction()) {
            tracing::error!(target: TARGET, "{found}");
        }
        self.snapshots.finish_cycle();
        self.peers.observe(&self.core, self.leader_in_contact(), self.now);
        if !arrivals.status_requests.is_empty() {
            self.shared.publish_status(self.status_now());
        }
        self.send_evidence(arrivals);
        for waiting in arrivals.status_requests.drain(..).chain(self.taken_commands.drain(..)) {
            let _ = waiting.send(());
        }
    }
}
