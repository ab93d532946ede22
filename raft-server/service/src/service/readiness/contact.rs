//! Whether this node has a leader. Without one it may be cut off from the others, and its clients must go on to
//! another member: their watches would stay silent, and their leases would expire.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, Term};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Readiness;

/// A node that was up to date counts as that for so many election timeouts, in which it looks again.
const TIMEOUTS_UP_TO_DATE: u32 = 4;

impl Readiness {
    /// Whether this node leads, or has heard from its leader recently.
    pub(crate) fn has_leader(&self) -> bool {
        self.replica.node.leadership().leader.is_some() && !*self.is_leader_silent.borrow()
    }

    /// Returns once this node has had no leader for this long.
    pub(crate) async fn without_leader(&self, time: Duration) {
        loop {
            self.until_leader_is(false).await;
            if time.is_zero() || timeout(time, self.until_leader_is(true)).await.is_err() {
                return;
            }
        }
    }

    /// Looks whether the leader is silent, this node is excluded, and it is up to date. A node that does not campaign,
    /// such as a learner, names a failed leader until there is another.
    pub(crate) async fn follow_contact(self: Arc<Self>) {
        let set = |flag: &watch::Sender<bool>, now: bool| {
            flag.send_if_modified(|it| std::mem::replace(it, now) != now);
        };
        // This node is up to date as of the instant once it has applied the index.
        let mut goal: Option<(Term, LogIndex, Instant)> = None;
        loop {
            let (node, now) = (&self.replica.node, Instant::now());
            let raft = node.status().await.raft;
            let is_in_contact = node.leader_in_contact().is_some();
            let is_excluded = node.exclusion().is_some()
                || node.contradiction().is_some()
                || raft.apply_failed_at.is_some();
            set(&self.is_leader_silent, is_excluded || (raft.leader.is_some() && !is_in_contact));
            set(&self.is_excluded, is_excluded);
            let newest = (raft.term, raft.commit_index_seen.max(raft.last_log.index), now);
            let earlier = goal.filter(|(term, ..)| *term == raft.term);
            let goals = [is_in_contact.then_some(newest), earlier];
            let reached = goals.into_iter().flatten().find(|it| raft.applied_index >= it.1);
            if let Some((.., since)) = reached {
                self.note_up_to_date(since);
            }
            goal = earlier.filter(|_| reached.is_none()).or(goals[0]);
            let is_steady = is_in_contact && !is_excluded && reached.is_some();
            node.sleep_at_most(self.replica.election_timeout() / if is_steady { 1 } else { 10 })
                .await;
        }
    }

    /// This node has applied all that was committed before an instant.
    pub(crate) fn note_up_to_date(&self, since: Instant) {
        let until = since + TIMEOUTS_UP_TO_DATE * self.replica.election_timeout();
        self.replica.reader.tables(|tables| tables.tokens.set_current_until(until));
    }

    pub(crate) async fn until_leader_is(&self, is_present: bool) {
        let mut leadership = self.replica.node.subscribe();
        let mut is_silent = self.is_leader_silent.subscribe();
        while self.has_leader() != is_present {
            tokio::select! {
                biased;
                Ok(()) = leadership.changed() => {}
                // The sender exists as long as the services.
                _ = is_silent.changed() => {}
            }
        }
    }
}
