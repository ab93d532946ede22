//! When each lease expires, as the leader counts it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::Term;
use raft_server_store::LeaseTable;
use raft_server_store::etcd_types::store::{Lease, Time};
use tokio::time::Instant;

/// The longest time of a lease, in seconds.
pub(crate) const TTL_MAX: i64 = 9_000_000_000;
/// Revoked leases that are remembered until their time is over, beyond as many as exist.
const REVOKED_MAX: usize = 1024;
/// The leases that one look adds or finds expired. It runs on the runtime of the node.
const STEP_LEASES: usize = 4096;
/// The longest wait for a deadline. A timer does not accept that of the longest lease.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The deadlines of the term in which this node leads or last led.
#[derive(Default, Debug)]
pub(crate) struct LeaseClock(Mutex<Deadlines>);

/// Leases are named by the index of their grant.
#[derive(Default, Debug)]
pub(crate) struct Deadlines {
    term: Option<Term>,
    /// Earlier terms are over. Counting in one of them again would renew leases whose end is in the log.
    term_min: Term,
    /// Leases from this index on have no deadline yet.
    unseen_from: u64,
    /// No lease is counted from before this.
    grace_end: Option<Instant>,
    by_grant: HashMap<u64, Instant>,
    by_time: BTreeSet<(Instant, u64)>,
    /// Their time is over. They are never renewed in this term.
    expired: BTreeSet<u64>,
}

impl LeaseClock {
    pub(crate) fn counts_in(&self, term: Term) -> bool {
        self.deadlines().term == Some(term)
    }

    /// The deadlines of a term, in which this node has applied every command of earlier ones. `None` if it
    /// knows of a later term.
    pub(crate) fn at(
        &self,
        (term, now): (Term, Instant),
        leases: &LeaseTable,
        grace: Duration,
    ) -> Option<MutexGuard<'_, Deadlines>> {
        let mut deadlines = self.deadlines();
        if term < deadlines.term_min {
            return None;
        }
        if deadlines.term < Some(term) {
            let (term_min, grace_end) = (term, Some(now + grace));
            *deadlines =
                Deadlines { term: Some(term), term_min, grace_end, ..Deadlines::default() };
        }
        deadlines.add_new(leases, now);
        deadlines.advance(leases, now);
        Some(deadlines)
    }

    /// Frees the memory of a node that does not lead.
    pub(crate) fn stop_before(&self, term: Term) {
        let mut deadlines = self.deadlines();
        if deadlines.term.is_some_and(|counted| counted < term) {
            *deadlines = Deadlines { term_min: term, ..Deadlines::default() };
        }
    }

    fn deadlines(&self) -> MutexGuard<'_, Deadlines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Deadlines {
    /// Gives a lease its whole time again, unless that is over.
    pub(crate) fn renew(&mut self, lease: &Lease, now: Instant) -> Time {
        if lease.ending_from.is_some() {
            return EXPIRED;
        }
        let Some(before) = self.by_grant.get(&lease.granted_at).copied() else {
            return self.without_deadline(lease);
        };
        self.by_time.remove(&(before, lease.granted_at));
        self.set(lease, now);
        Time { seconds: Some(lease.ttl), is_expired: false }
    }

    pub(crate) fn time_left(&self, lease: &Lease, now: Instant) -> Time {
        let deadline = self.by_grant.get(&lease.granted_at).filter(|_| lease.ending_from.is_none());
        deadline.map_or_else(
            || self.without_deadline(lease),
            |deadline| {
                let seconds = deadline.saturating_duration_since(now).as_secs();
                Time { seconds: i64::try_from(seconds).ok(), is_expired: false }
            },
        )
    }

    /// The first leases whose time is over, and that have not begun to end.
    pub(crate) fn expired(&mut self, leases: &LeaseTable, leases_max: usize) -> Vec<u64> {
        let mut first = Vec::new();
        while first.len() < leases_max
            && let Some(granted_at) = self.expired.pop_first()
        {
            first.extend(
                leases
                    .granted_at(granted_at)
                    .filter(|it| it.ending_from.is_none())
                    .map(|_| granted_at),
            );
        }
        self.expired.extend(&first);
        first
    }

    pub(crate) fn has_seen_all(&self, leases: &LeaseTable) -> bool {
        leases.granted_from(self.unseen_from).next().is_none()
    }

    /// How long no lease expires unless the store changes, a minute at most. `None` if some have to be ended or counted.
    pub(crate) fn time_without_work(&self, leases: &LeaseTable, now: Instant) -> Option<Duration> {
        let first =
            self.by_time.first().map(|(deadline, _)| deadline.saturating_duration_since(now));
        // A keep-alive in the grace makes a deadline earlier, and causes no flush.
        let may_move = first.is_some() && self.grace_end.is_some_and(|end| now < end);
        (!may_move
            && self.expired.is_empty()
            && leases.ending().is_empty()
            && self.has_seen_all(leases))
        .then(|| first.map_or(WAIT_MAX, |first| first.min(WAIT_MAX)))
    }

    /// Its time is over, or is not counted yet.
    const fn without_deadline(&self, lease: &Lease) -> Time {
        let is_unseen = lease.granted_at >= self.unseen_from && lease.ending_from.is_none();
        if is_unseen { Time { seconds: Some(lease.ttl), is_expired: false } } else { EXPIRED }
    }

    fn add_new(&mut self, leases: &LeaseTable, now: Instant) {
        let begin = self.grace_end.map_or(now, |end| end.max(now));
        for lease in leases.granted_from(self.unseen_from).take(STEP_LEASES) {
            self.set(lease, begin);
            self.unseen_from = lease.granted_at + 1;
        }
    }

    fn set(&mut self, lease: &Lease, begin: Instant) {
        let deadline = begin + Duration::from_secs(lease.ttl.clamp(0, TTL_MAX).unsigned_abs());
        self.by_grant.insert(lease.granted_at, deadline);
        self.by_time.insert((deadline, lease.granted_at));
    }

    fn advance(&mut self, leases: &LeaseTable, now: Instant) {
        let mut steps = 0..STEP_LEASES;
        while let Some(&(deadline, granted_at)) = self.by_time.first()
            && deadline <= now
            && steps.next().is_some()
        {
            self.by_time.pop_first();
            self.by_grant.remove(&granted_at);
            self.expired.extend(leases.granted_at(granted_at).map(|_| granted_at));
        }
        if self.by_grant.len() > 2 * leases.len() + REVOKED_MAX {
            self.by_grant.retain(|granted_at, _| leases.granted_at(*granted_at).is_some());
            self.by_time.retain(|(_, granted_at)| leases.granted_at(*granted_at).is_some());
        }
    }
}

const EXPIRED: Time = Time { seconds: Some(0), is_expired: true };

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(1);

    fn lease(id: u8) -> Lease {
        Lease { id: id.into(), ttl: 2, granted_at: id.into(), ..Lease::default() }
    }

    /// A keep-alive may be delayed between the confirmation of the leadership and its renewal.
    #[test]
    fn term_is_not_counted_again_after_the_node_has_learned_of_a_later_one() {
        let (clock, leases, now) = (LeaseClock::default(), LeaseTable::default(), Instant::now());
        let counts = |term| clock.at((Term(term), now), &leases, GRACE).is_some();
        assert!(counts(1));
        clock.stop_before(Term(2));
        assert_eq!([1, 3, 2].map(counts), [false, true, false]);
    }

    /// The leader sleeps for that time.
    #[test]
    fn time_without_work_ends_with_the_first_lease() {
        let (clock, mut leases, begin) =
            (LeaseClock::default(), LeaseTable::default(), Instant::now());
        let left = |leases: &LeaseTable, seconds| {
            let now = begin + Duration::from_secs(seconds);
            let deadlines = clock.at((Term(1), now), leases, GRACE).unwrap();
            deadlines.time_without_work(leases, now).map(|time| time.as_secs())
        };
        assert_eq!(left(&leases, 0), Some(60));
        leases.insert(lease(1));
        assert_eq!(
            [0, 1, 2, 3].map(|seconds| left(&leases, seconds)),
            [None, Some(2), Some(1), None]
        );
    }

    /// The leader would propose their end for ever, and never that of others.
    #[test]
    fn leases_that_have_ended_behind_one_that_ends_in_steps_are_forgotten() {
        let (clock, mut leases, begin) =
            (LeaseClock::default(), LeaseTable::default(), Instant::now());
        (1..=3).for_each(|id| leases.insert(lease(id)));
        let expired = |leases: &LeaseTable, millis| {
            let now = (Term(1), begin + Duration::from_millis(millis));
            clock.at(now, leases, GRACE).unwrap().expired(leases, 2)
        };
        assert_eq!(
            [0, 2_999, 3_000].map(|millis| expired(&leases, millis)),
            [vec![], vec![], vec![1, 2]]
        );
        leases.insert(Lease { ending_from: Some("k".into()), ..lease(1) });
        leases.remove(2);
        assert_eq!(expired(&leases, 3_000), [3]);
    }
}
