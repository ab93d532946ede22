//! Runs the driver of a group in the passes of a worker, in place of a task of its own.

use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Effect, GroupId, RoleKind, Timestamp};
use tokio::time::Instant;
use tracing::{Instrument, Span};

use super::packing::Packing;
use super::state::Driver;
use crate::error::StopReason;
use crate::host::NodeTask;
use crate::log_task::LogTask;
use crate::mailbox::{Arrivals, Deferral, Mailbox, Owner, WorkerInbox};
use crate::observation::health::Health;
use crate::prefetch::prefetch;

/// The reviews of a busy group in an election timeout.
const REVIEWS_MIN: u32 = 4;
/// After a review of a group without ticks, the next one is due after so many election timeouts.
const TIMEOUTS_WITHOUT_TICKS: u32 = 10;
/// A follower with more entries to apply keeps its state machine busy.
const DEFERRED_ENTRIES_MAX: u64 = 8;

/// What the groups of a worker share in a pass.
#[derive(Debug)]
pub struct Pass {
    /// The changes of all groups, and the weight of their entries.
    log_tasks: Vec<(GroupId, LogTask)>,
    entry_bytes: u64,
    owner: Arc<Owner>,
    /// The machine's clock and the runtime's, read after the last mailbox was taken. With an earlier time, a read that
    /// has arrived during a pause would be served from an expired lease.
    time: Option<(Duration, Instant)>,
    /// Lent to each driver for its cycle.
    effects: Vec<Effect>,
    tasks_of_cycle: Vec<LogTask>,
}

/// The driver of one of many groups.
#[allow(missing_debug_implementations, reason = "the driver has none")]
pub struct HostedDriver {
    driver: Box<Driver>,
    mailbox: Arc<Mailbox>,
    span: Span,
    taken: Option<Box<Arrivals>>,
    /// As of the last review.
    rare_deadline: Timestamp,
    needs_followers: bool,
    /// Nothing is deferred before this time: a follower or an operator may be waiting.
    defers_from: Timestamp,
    packing: Packing,
    packs_at: Option<Instant>,
}

impl Pass {
    /// For the worker with this inbox.
    #[must_use]
    pub fn new(inbox: Arc<dyn WorkerInbox>) -> Self {
        let (log_tasks, effects, tasks_of_cycle) = Default::default();
        let owner = Arc::new(Owner::new(inbox));
        Self { log_tasks, entry_bytes: 0, owner, time: None, effects, tasks_of_cycle }
    }

    /// The weight of the entries that are not submitted.
    #[must_use]
    pub const fn entry_bytes(&self) -> u64 {
        self.entry_bytes
    }

    /// Passes the changes of all groups to the log, which takes them all. It must end each pass.
    pub fn submit(&mut self, log: impl FnOnce(&mut Vec<(GroupId, LogTask)>)) {
        self.entry_bytes = 0;
        if !self.log_tasks.is_empty() {
            log(&mut self.log_tasks);
        }
    }
}

impl HostedDriver {
    /// How many levels of pointers [`prefetch`](Self::prefetch) follows.
    pub const DEPTHS: usize = 4;

    pub(super) fn new(driver: Box<Driver>, span: Span) -> Self {
        Self {
            mailbox: Arc::clone(&driver.shared.mailbox),
            driver,
            span,
            taken: None,
            rare_deadline: Timestamp(0),
            needs_followers: false,
            defers_from: Timestamp(0),
            packing: Packing::default(),
            packs_at: None,
        }
    }

    /// From now on arrivals put this key into the inbox of the pass. The first cycle is due at once.
    pub fn attach(&self, pass: &Pass, key: usize) {
        self.mailbox.attach(Arc::clone(&pass.owner), key);
    }

    /// Does nothing. A mailbox is taken as quickly without it.
    pub const fn prefetch_mailbox(&self) {}

    /// Comes before each cycle. If all drivers of a pass do this first, they share one reading of the clock.
    pub fn take_arrivals(&mut self, pass: &mut Pass) {
        self.taken = self.mailbox.take();
        pass.time = None;
    }

    /// Prepares a cycle. Each depth reads what the depth before it has loaded.
    pub fn prefetch(&self, depth: usize) {
        let driver = &*self.driver;
        match depth {
            0 => {
                prefetch(driver);
                self.taken.as_deref().into_iter().for_each(prefetch);
            }
            1 => {
                driver.core.prefetch();
                prefetch(&*driver.life);
                prefetch(&*driver.transport);
                driver.schedule.as_deref().into_iter().for_each(prefetch);
                driver.shared.prefetch();
                driver.counters.prefetch();
                driver.threads.prefetch();
                driver.requests.ages.prefetch();
            }
            2 => {
                self.taken.iter().for_each(|taken| taken.prefetch());
                driver.shared.apply_waiters.prefetch();
                driver.shared.log_holds.prefetch();
                driver.schedule.iter().for_each(|schedule| schedule.prefetch());
                driver.life.prefetch();
                driver.core.prefetch_lists();
            }
            _ => driver.life.prefetch_peers(),
        }
    }

    /// Runs a cycle. Returns when the next one is due if nothing arrives, or why the group [stops](Self::stop).
    pub fn cycle(&mut self, pass: &mut Pass) -> ControlFlow<StopReason, Option<Instant>> {
        let (reading, instant) =
            *pass.time.get_or_insert_with(|| (self.driver.clock.host().now(), Instant::now()));
        let (driver, entered) = (&mut *self.driver, self.span.enter());
        let now = driver.clock.at(reading);
        let arrivals = self.taken.take().unwrap_or_else(|| pass.owner.take_spare());
        let (has_rare, has_forwarded) = (arrivals.has_rare, arrivals.has_forwarded);
        let was_committed = driver.core.commit_index() == driver.core.last_log().index;
        driver.arrivals = Some(arrivals);
        driver.effects = mem::take(&mut pass.effects);
        driver.threads.lend_for_log(mem::take(&mut pass.tasks_of_cycle));

        let mut outcome = driver.guarded_cycle(now);
        if outcome.is_continue() && driver.reviews.current().is_none() && !driver.is_steady() {
            driver.reviews.request();
            outcome = driver.guarded_cycle(now);
        }
        if outcome.is_continue() && driver.reviews.current().is_none() {
            driver.offer_skipped_review();
        }
        drop(entered);

        pass.tasks_of_cycle = driver.threads.take_for_log();
        if matches!(outcome, ControlFlow::Break(StopReason::Panicked { .. })) {
            pass.tasks_of_cycle.clear();
        }
        pass.entry_bytes += pass.tasks_of_cycle.iter().map(LogTask::entry_bytes).sum::<u64>();
        let group = driver.shared.identity.group;
        pass.log_tasks.extend(pass.tasks_of_cycle.drain(..).map(|task| (group, task)));
        outcome?;
        pass.effects = mem::take(&mut driver.effects);
        if let Some(spare) = driver.arrivals.take().filter(|_| !has_rare) {
            pass.owner.keep_spare(spare);
        }
        if has_rare || has_forwarded {
            self.defers_from = now.after(driver.core.config().heartbeat_interval);
        }
        if driver.reviews.current().is_some() {
            self.plan_review();
        }
        self.mailbox.defer(self.deferral(was_committed));
        let deadline = self.deadline(instant);
        self.plan_packing(instant);
        ControlFlow::Continue(deadline)
    }

    /// When [`pack`](Self::pack) is due, as of the last cycle.
    #[must_use]
    pub const fn packs_at(&self) -> Option<Instant> {
        self.packs_at
    }

    /// Makes the core small until its next use. This is no cycle, which could wake the group.
    pub fn pack(&mut self) {
        self.driver.core.pack();
    }

    /// The task that shuts the group down. It must not run before the changes of the pass are submitted.
    #[must_use]
    pub fn stop(self, reason: StopReason) -> NodeTask {
        Box::pin(self.driver.shut_down(reason).instrument(self.span))
    }

    fn plan_review(&mut self) {
        let driver = &mut *self.driver;
        self.rare_deadline = driver.rare_deadline();
        let holds_without_ticks = driver.are_ticks_withheld() && !driver.snapshots.may_have_spare();
        driver.reviews.hold_without_ticks(holds_without_ticks);
        let concerns = driver.reviews.concerns();
        let is_calm = driver.is_steady()
            && concerns.peers.is_settled()
            && driver.life.is_calm()
            && concerns.forwarding.is_idle()
            && concerns.waiting.is_none()
            && driver.ending.drain_deadline.is_none();
        let timeout = driver.core.election_timeout_min();
        let pause = if holds_without_ticks {
            timeout.saturating_mul(TIMEOUTS_WITHOUT_TICKS)
        } else {
            timeout / REVIEWS_MIN
        };
        let next = driver.now.after(pause);
        driver.reviews.plan(if is_calm { next.min(self.rare_deadline) } else { Timestamp(0) });
        self.needs_followers = is_calm && driver.core.membership().voters.len() > 1;
    }

    /// `was_committed` is whether the whole log was committed before this cycle.
    fn deferral(&self, was_committed: bool) -> Deferral {
        let Driver { core, now, requests, shared, .. } = &*self.driver;
        if !self.needs_followers || self.driver.are_ticks_withheld() || *now < self.defers_from {
            return Deferral::Nothing;
        }
        let last = core.last_log().index;
        match core.heartbeat_rounds() {
            Some(_)
                if was_committed
                    && core.commit_index() < last
                    && core.commit_index() <= core.persisted_index() =>
            {
                Deferral::Persisted
            }
            // The responses to the heartbeat with the commit index let the group rest.
            Some((_, confirmed)) if core.commit_index() == last && !core.is_commit_announced() => {
                Deferral::Acknowledgements { term: core.term(), last, confirmed }
            }
            None if core.role() == RoleKind::Follower
                && core.persisted_index() < last
                && last.distance_from(core.applied_index()) <= DEFERRED_ENTRIES_MAX
                && requests.is_empty()
                && shared.apply_waiters.is_empty() =>
            {
                Deferral::Applied
            }
            Some(_) | None => Deferral::Nothing,
        }
    }

    /// Comes last in a cycle: each use of the core unpacks it.
    fn plan_packing(&mut self, instant: Instant) {
        let is_idle = self.driver.schedule.as_ref().is_some_and(|schedule| schedule.is_asleep());
        let mut delay = self.packing.on_cycle(self.driver.now, is_idle);
        if delay.take_if(|delay| delay.is_zero()).is_some() {
            self.pack();
        }
        self.packs_at = delay.map(|delay| instant + delay);
    }

    fn deadline(&self, instant: Instant) -> Option<Instant> {
        let driver = &*self.driver;
        let deadline = driver.usual_deadline().min(self.rare_deadline);
        let own = (deadline < Timestamp(u64::MAX))
            .then(|| driver.clock.instant_from((driver.now, instant), deadline));
        own.into_iter().chain(driver.ending.drain_deadline).min()
    }
}

impl Driver {
    /// Whether the last review still holds. It does only under a leadership that the host supports.
    fn is_steady(&self) -> bool {
        self.reviews.last_holds(self.are_ticks_withheld())
            && self.health.own == Health::Healthy
            && !self.health.is_commit_stalled(&self.core, self.now)
            && self.watches_leader()
    }
}
