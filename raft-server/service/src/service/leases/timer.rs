//! The time of leases, which only the leader knows.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{RoleKind, Term};
use raft_server_node::Leadership;
use raft_server_port::budgets::ByIdentity;
use raft_server_store::LeaseTable;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::etcd_types::store::{Expire, Lease, Leases, Time, Times};
use tokio::sync::{mpsc, watch};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::clock::{Deadlines, LeaseClock};
use super::renewals::{Renewal, Renewals};
use crate::service::layers::built_on;
use crate::service::proposer::operations::other_outcome;
use crate::service::replica::attempts::Failed;
use crate::service::write_path::WritePath;

/// The least time between two looks for expired leases.
const INTERVAL: Duration = Duration::from_millis(50);
/// The leases that one command ends.
const EXPIRED_MAX: usize = 256;
/// The keys of each later step of a lease that its first command has not ended. Every other write waits for a step.
const LATER_STEP_KEYS: u32 = 250;

/// The keep-alives in one call to the leader.
const CALL_RENEWALS_MAX: usize = 8192;

/// Counts the time of leases while this node leads, and otherwise asks the leader.
pub(crate) struct LeaseTimer {
    write_path: WritePath,
    clock: LeaseClock,
    pub(super) renewals: Renewals,
    /// The keep-alives in progress.
    pub(super) keep_alives: ByIdentity,
}
built_on!(LeaseTimer.write_path: WritePath);

/// What a member asks the leader about leases.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Question {
    Renew,
    TimeLeft,
}

impl LeaseTimer {
    pub(crate) fn new(write_path: WritePath, renewals: Renewals) -> Self {
        Self {
            clock: LeaseClock::default(),
            renewals,
            keep_alives: ByIdentity::new(write_path.replica.options().limits.keep_alives_max),
            write_path,
        }
    }

    /// Answers a member, which may be this one. Fails unless this node leads.
    pub(crate) async fn answer(&self, question: Question, ids: &[i64]) -> Result<Times, Error> {
        match question {
            Question::Renew => self.renew_as_leader(ids).await,
            Question::TimeLeft => self.time_left_as_leader(ids).await,
        }
    }

    /// A keep-alive counts when it arrives, and its response does not wait long for the state machine.
    async fn renew_as_leader(&self, ids: &[i64]) -> Result<Times, Error> {
        let term = self.node.leadership().term;
        let renew = || self.times_in(term, ids, Deadlines::renew);
        let knows_all = |times: Times| times.times.iter().all(|time| time.seconds.is_some());
        // A lease that lasts longer is safe, also if another node leads by now.
        let are_known = self.clock.counts_in(term) && renew().is_ok_and(knows_all);
        let without_state_machine = async {
            sleep(self.replica.election_timeout() / 2).await;
            self.node.confirm_leadership(term).await
        };
        tokio::select! {
            biased;
            times = self.times(ids, Deadlines::renew) => times,
            true = without_state_machine, if are_known => renew(),
        }
    }

    async fn time_left_as_leader(&self, ids: &[i64]) -> Result<Times, Error> {
        self.times(ids, |deadlines, lease, now| deadlines.time_left(lease, now)).await
    }

    /// Ends the leases whose time is over, while this node leads.
    pub(crate) async fn expire_leases(self: Arc<Self>) {
        // No store begins to follow after its import.
        self.replica.until(|reader| reader.is_upgraded() && !self.replica.is_following()).await;
        let mut leadership = self.node.subscribe();
        loop {
            let known = *leadership.borrow_and_update();
            if known.role != RoleKind::Leader {
                self.clock.stop_before(known.term);
                if leadership.changed().await.is_err() {
                    return;
                }
            } else if !self.expire_some(known.term).await.unwrap_or(false) {
                self.until_next_look(known.term, &mut leadership).await;
            }
        }
    }

    /// Waits until a lease may have expired, the store has changed, or the leadership has.
    async fn until_next_look(&self, term: Term, leadership: &mut watch::Receiver<Leadership>) {
        let mut flushes = self.reader.subscribe();
        let time_left = |deadlines: &mut Deadlines, leases: &LeaseTable, now| {
            deadlines.time_without_work(leases, now).filter(|time| *time > INTERVAL)
        };
        let is_counted = self.clock.counts_in(term);
        let quiet = is_counted.then(|| self.with_deadlines(term, time_left).ok()).flatten();
        let Some(time) = quiet.flatten() else { return sleep(INTERVAL).await };
        let began = Instant::now();
        tokio::select! {
            biased;
            _ = leadership.changed() => {}
            // It may have granted a lease, whose time counts from the next look on.
            _ = flushes.changed() => sleep_until(began + INTERVAL).await,
            () = sleep(time) => {}
        }
    }

    /// Returns whether there were any.
    async fn expire_some(&self, term: Term) -> Result<bool, Error> {
        if !self.clock.counts_in(term) && self.confirmed_term().await? != term {
            return Ok(false);
        }
        while !self.with_deadlines(term, |deadlines, leases, _| deadlines.has_seen_all(leases))? {
            yield_now().await;
        }
        let granted_at = self.with_deadlines(term, |deadlines, leases, _| {
            // Leases with many keys come last: they take many commands.
            let mut expired = deadlines.expired(leases, EXPIRED_MAX);
            if expired.is_empty() {
                expired.extend(leases.ending().first());
            }
            expired
        })?;
        if granted_at.is_empty() {
            return Ok(false);
        }
        // A command may end only the first of them, and one with many keys is in several commands.
        let live = |leases: &LeaseTable| {
            let found = granted_at.iter().filter_map(|at| leases.granted_at(*at));
            found.filter(|lease| lease.ending_from.is_none()).count()
        };
        let before = self.reader.tables(|tables| live(&tables.leases));
        let keys_max = (before == 0).then_some(LATER_STEP_KEYS);
        let expire = Expire { term: term.get(), granted_at: granted_at.clone(), keys_max };
        self.proposer.propose(None, Op::Expire(expire)).await?;
        let after = self.reader.tables(|tables| live(&tables.leases));
        self.counters.add_expired(before.saturating_sub(after));
        Ok(true)
    }

    async fn times(
        &self,
        ids: &[i64],
        time: impl Fn(&mut Deadlines, &Lease, Instant) -> Time,
    ) -> Result<Times, Error> {
        self.times_in(self.confirmed_term().await?, ids, time)
    }

    fn times_in(
        &self,
        term: Term,
        ids: &[i64],
        time: impl Fn(&mut Deadlines, &Lease, Instant) -> Time,
    ) -> Result<Times, Error> {
        self.with_deadlines(term, |deadlines, leases, now| {
            let of_id = |id: &i64| leases.get(*id).map(|lease| time(deadlines, lease, now));
            Times { times: ids.iter().map(of_id).map(Option::unwrap_or_default).collect() }
        })
    }

    /// The term of this node, if it still leads after this call began. It has applied what was committed before.
    async fn confirmed_term(&self) -> Result<Term, Error> {
        let before = self.node.leadership();
        if before.role != RoleKind::Leader {
            return Err(Error::NO_LEADER);
        }
        self.readiness.read_barrier().await?;
        // A follower passes the barrier too.
        if self.node.leadership() == before { Ok(before.term) } else { Err(Error::NO_LEADER) }
    }

    fn with_deadlines<T>(
        &self,
        term: Term,
        work: impl FnOnce(&mut Deadlines, &LeaseTable, Instant) -> T,
    ) -> Result<T, Error> {
        self.reader.tables(|tables| {
            // No holder can renew its lease while the leader pauses, and a leader may keep its term through that.
            let now = self.node.running_time();
            if tables.following.is_some() {
                // Time counts from the cut-over on.
                return Ok(work(&mut Deadlines::default(), &tables.leases, now));
            }
            let deadlines =
                self.clock.at((term, now), &tables.leases, self.replica.election_timeout());
            Ok(work(&mut *deadlines.ok_or(Error::NO_LEADER)?, &tables.leases, now))
        })
    }

    /// Passes the keep-alives of this node to the leader, one call at a time.
    pub(crate) async fn forward_renewals(
        self: Arc<Self>,
        mut requested: mpsc::UnboundedReceiver<Renewal>,
    ) {
        let mut renewals = Vec::new();
        while requested.recv_many(&mut renewals, CALL_RENEWALS_MAX).await > 0 {
            renewals.retain(|(_, waiting)| !waiting.is_closed());
            let ids: Vec<_> = renewals.iter().map(|(id, _)| *id).collect();
            let times = self.times_of(Question::Renew, &ids).await;
            for (place, (_, waiting)) in renewals.drain(..).enumerate() {
                let time = times.as_ref().map_err(Clone::clone);
                let _ = waiting
                    .send(time.and_then(|it| it.get(place).copied().ok_or_else(other_outcome)));
            }
        }
    }

    pub(super) async fn times_of(
        &self,
        question: Question,
        ids: &[i64],
    ) -> Result<Vec<Time>, Error> {
        let reply =
            self.call_leader(question, ids).await.map_err(|error| Error::unavailable(&error))?;
        if let Reply::Times(times) = reply { Ok(times.times) } else { Err(other_outcome()) }
    }

    /// Asks the leader, which may be this node, and again after an election.
    async fn call_leader(&self, question: Question, ids: &[i64]) -> Result<Reply, Error> {
        self.replica
            .attempts(|| async {
                let mut leadership = self.node.subscribe();
                let known = leadership.borrow_and_update().leader;
                let leader = known.ok_or(Failed::ForNow(Error::NO_LEADER))?;
                let reply = async {
                    if leader == self.config.node {
                        return self.answer(question, ids).await.map(Reply::Times);
                    }
                    let sent = timeout(
                        2 * self.replica.election_timeout(),
                        self.peers.call(leader, question.call(ids)),
                    );
                    sent.await.map_err(|_| Error::TIMED_OUT)?.map_err(|_| Error::NO_LEADER)?
                };
                let reply = tokio::select! {
                    biased;
                    reply = reply => reply,
                    _ = leadership.changed() => Err(Error::NO_LEADER),
                };
                reply.map_err(Failed::ForNow)
            })
            .await
    }
}

impl Question {
    fn call(self, ids: &[i64]) -> Call {
        let leases = Leases { ids: ids.to_vec() };
        match self {
            Self::Renew => Call::Renew(leases),
            Self::TimeLeft => Call::TimeLeft(leases),
        }
    }
}
