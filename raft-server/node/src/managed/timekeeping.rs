//! Relates the replicated time to the clock of this node.
//!
//! Only a leader tells the time. It continues from the last stamp of earlier terms, and adds what its own clock has counted
//! since it applied that stamp. The stamp was made before that, so the time is never ahead, and elections count.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use raft_core::Term;
use tokio::sync::Notify;

use super::clock::Clock;
use crate::clock::nanos;
use crate::host::Host;
use crate::mailbox::{ClockReadings, Inquiries};

/// While a timer is pending, the log gets the time this often. A restart of all members loses no more.
const TICK_INTERVAL: u64 = 1_000_000_000;

/// A stamp counts as delayed if it is applied this much later than an earlier one lets expect. The two are at most the second
/// value apart, which bounds the drift between this node's clock and the leader's. It covers a tick and the loss of a quorum.
const DELAY_MIN: u64 = 100_000_000;
const DELAYED_SPAN_MAX: u64 = 5_000_000_000;

/// What the node of a machine with a context knows about time. All numbers are nanoseconds.
#[derive(Debug)]
pub(crate) struct Timekeeping {
    /// The first version of the machine that has a context.
    pub(crate) since: u32,
    /// Set when a node starts with the machine.
    pub(crate) host: OnceLock<Host>,
    state: Mutex<State>,
    /// Notified when the next tick may be due earlier.
    pub(crate) changed: Notify,
    /// The response is `None` from a member of release 0.1.3.
    pub(crate) questions: Inquiries<Option<ClockReadings>>,
    /// The last survey and the last response of the leader. Callers that wait for a lock share the next result.
    pub(crate) survey: tokio::sync::Mutex<Option<Survey>>,
    pub(crate) leader_time: tokio::sync::Mutex<Option<LeaderTime>>,
}

/// The dates of the voters. Its moments are readings of this node's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Survey {
    pub(crate) begun: u64,
    pub(crate) expires: u64,
    /// The earliest and the latest date that a majority had when it began.
    pub(crate) dates: Option<[u64; 2]>,
}

/// What the leader has responded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderTime {
    /// The reading of this node's clock when it asked.
    pub(crate) asked: u64,
    pub(crate) time: Option<(Term, u64)>,
}

#[derive(Debug, Default)]
struct State {
    /// Of the last stamp that was applied without a delay.
    applied: Option<Anchor>,
    /// What this node counts from as the leader of a term. Its own stamps must not move that: each is applied late.
    leading: Option<(Term, Anchor)>,
    next_timer: Option<u64>,
    clock: Clock,
}

/// At this reading of the node's clock, the time was at least this.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time: u64,
    reading: u64,
}

impl Anchor {
    /// Whether this stamp of the same leader has waited, as for a quorum. Counting from it would lose that wait.
    const fn is_delayed_after(&self, earlier: &Self) -> bool {
        let stamped_after = self.time.saturating_sub(earlier.time);
        stamped_after <= DELAYED_SPAN_MAX
            && self.reading.saturating_sub(earlier.reading) > stamped_after + DELAY_MIN
    }
}

impl Timekeeping {
    pub(crate) fn new(since: u32) -> Self {
        let (host, state, changed, questions, survey, leader_time) = Default::default();
        Self { since, host, state, changed, questions, survey, leader_time }
    }

    /// The reading of this node's clock.
    pub(crate) fn now(&self) -> u64 {
        self.host.get().map_or(0, |host| nanos(host.now()))
    }

    /// The state machine has reached this state of its clock.
    pub(crate) fn publish_clock(&self, clock: &Clock) {
        let mut state = self.state();
        if state.applied.is_none() {
            self.changed.notify_one();
        }
        let (own, is_same_term) =
            (Anchor { time: clock.time, reading: self.now() }, clock.term == state.clock.term);
        let is_kept = |earlier: &Anchor| {
            clock.time == state.clock.time || is_same_term && own.is_delayed_after(earlier)
        };
        (state.applied, state.clock) = (Some(state.applied.filter(is_kept).unwrap_or(own)), *clock);
    }

    pub(crate) fn publish_next_timer(&self, deadline: Option<Duration>) {
        let deadline = deadline.map(nanos);
        let earlier = std::mem::replace(&mut self.state().next_timer, deadline);
        if deadline.is_some_and(|it| earlier.is_none_or(|earlier| it < earlier)) {
            self.changed.notify_one();
        }
    }

    pub(crate) fn has_date(&self) -> bool {
        self.state().clock.date.is_some()
    }

    /// The time now, for a node that leads this term and has applied all earlier ones. `None` before the clock exists.
    pub(crate) fn time_as_leader(&self, term: Term) -> Option<u64> {
        let mut state = self.state();
        // A caller that has seen an earlier leadership is late.
        if state.leading.is_none_or(|(led, _)| led < term) {
            state.leading = Some((term, state.applied?));
        }
        let (_, anchor) = state.leading.filter(|(led, _)| *led == term)?;
        Some(anchor.time.saturating_add(self.now().saturating_sub(anchor.reading)))
    }

    /// How long the leader of this term waits until it proposes a tick. `None` if none is needed.
    pub(crate) fn until_tick(&self, term: Term) -> Option<Duration> {
        let (time, host) = (self.time_as_leader(term)?, self.host.get()?);
        let State { next_timer, clock, .. } = *self.state();
        // The first date is taken at once, while all voters are likely to be there.
        let due = if clock.date.is_some() { next_timer? } else { 0 };
        let left = due.min(clock.time.saturating_add(TICK_INTERVAL)).saturating_sub(time);
        Some(host.time_until(host.now() + Duration::from_nanos(left)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
