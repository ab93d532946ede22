//! What a host of many groups needs to give a node no ticks for a while, and to bound the memory of all.

use alloc::sync::Arc;

use super::Node;
use crate::membership::Membership;
use crate::recorded::Recorded;
use crate::role::Role;
use crate::types::{NodeId, Timestamp};

impl Node {
    /// Whether ticks would change nothing but heartbeats and the election timeout: the node has a leader or is one, and
    /// its whole log is durable, committed and applied. The members of a leader have that log, and have responded to a
    /// heartbeat with its commit index, except for those that `is_away` names. These must leave a quorum.
    ///
    /// Its host may then let it *sleep*: withhold its ticks, and call [`wake`](Self::wake) before the next message or
    /// request. A node is safe without ticks in every state, as long as its clock goes on. It only notices no failure:
    /// the host has to.
    #[must_use]
    pub fn is_idle(&self, is_away: impl Fn(NodeId) -> bool) -> bool {
        let state = &self.state;
        let last = state.log().last().index;
        let is_settled = !self.halted
            && state.apply.applied() == last
            && !state.persists.is_outstanding()
            && !state.restore.is_in_progress()
            && state.agreement.contradiction().is_none()
            && self.deadline_in_any_role().is_none();
        is_settled
            && match &self.role {
                Role::Follower(follower) => follower.is_idle(state),
                Role::Leader(leader) => leader.is_idle(state, is_away),
                Role::PreCandidate(_) | Role::Candidate(_) => false,
            }
    }

    /// Ends a [sleep](Self::is_idle). `away` names the members whose hosts this host does not hear; the others count as if
    /// they had just sent a message. Term, vote, log and leases do not change.
    ///
    /// A follower waits for a whole election timeout, and grants votes only if its leader is away. A leader sends
    /// heartbeats with the next tick, is not idle before the responses, and has an election timeout for them.
    pub fn wake(&mut self, now: Timestamp, away: &[NodeId]) {
        if let Some(recorder) = self.recorder() {
            recorder.on_wake(now, away);
        }
        self.state.advance_time(now);
        match &mut self.role {
            Role::Follower(follower) => follower.wake(&mut self.state, away),
            Role::Leader(leader) => leader.wake(&self.state, away),
            Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// The host knows by its own means that the leader still leads, and that it reaches a quorum. `away` names the members
    /// whose hosts it does not hear.
    ///
    /// A follower restarts its election timeout, and a leader its wait for a quorum. This confirms no read, and extends
    /// neither a lease nor the known freshness of the state. So a host that is wrong only delays an election.
    pub fn vouch(&mut self, now: Timestamp, away: &[NodeId]) {
        if let Some(recorder) = self.recorder() {
            recorder.on_vouch(now, away);
        }
        self.state.advance_time(now);
        match &mut self.role {
            Role::Follower(follower) => follower.wake(&mut self.state, away),
            Role::Leader(leader) => leader.vouch(&self.state, away),
            Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// A leader's next heartbeat is due a whole interval from now, unless a read, a transfer or a promotion waits for it.
    /// It is for a leader whose followers' hosts [`vouch`](Self::vouch) for it.
    pub fn postpone_heartbeat(&mut self, now: Timestamp) {
        if let Some(recorder) = self.recorder() {
            recorder.on_postpone_heartbeat(now);
        }
        self.state.advance_time(now);
        if let Role::Leader(leader) = &mut self.role {
            leader.postpone_heartbeat(&self.state);
        }
    }

    /// Whether this node leads, and its last heartbeat to all followers had the current commit index; cheap.
    #[must_use]
    pub fn is_commit_announced(&self) -> bool {
        self.role.as_leader().is_some_and(|leader| leader.is_commit_announced(&self.state))
    }

    /// Whether this node leads, and its followers have its whole log and have responded to its last round, except for
    /// those that `is_away` names. These must leave a quorum.
    #[must_use]
    pub fn followers_are_level(&self, is_away: impl Fn(NodeId) -> bool) -> bool {
        self.role.as_leader().is_some_and(|leader| leader.followers_are_level(&self.state, is_away))
    }

    /// From when on a tick may begin a campaign; `None` at a leader. A host that limits its elections withholds such a
    /// tick; cheap.
    #[must_use]
    pub fn campaign_deadline(&self) -> Option<Timestamp> {
        match &self.role {
            Role::Follower(follower) => Some(follower.election_deadline()),
            Role::PreCandidate(_) | Role::Candidate(_) => Some(self.role.deadline()),
            Role::Leader(_) => None,
        }
    }

    /// The configuration in force; cheap.
    #[must_use]
    pub fn membership(&self) -> &Arc<Membership> {
        self.state.memberships.current()
    }

    /// The bytes of entries in memory, as in [`Status::tail_bytes`](super::Status::tail_bytes); cheap.
    #[must_use]
    pub const fn tail_bytes(&self) -> u64 {
        self.state.log().tail_bytes()
    }

    /// Frees the room of its queues that they do not use now. Its state does not change.
    pub fn shrink_to_fit(&mut self) {
        self.state.outbox.shrink_to_fit();
    }

    /// Passes the address of each list that the node points to, without reading any. A host of thousands of nodes
    /// prefetches them before a step. Which lists there are is no promise.
    #[inline]
    pub fn visit_lists(&self, mut visit: impl FnMut(*const u8)) {
        self.state.visit_lists(&mut visit);
        if let Role::Leader(leader) = &self.role {
            leader.visit_lists(&mut visit);
        }
    }

    /// Frees the memory of all durable entries. They are fetched from the log store if they are needed again.
    pub fn release_entries(&mut self) {
        if let Some(recorder) = self.recorder() {
            recorder.on_release_entries();
        }
        self.state.release_entries();
    }

    /// Frees the oldest entries while more than `kept_bytes` are in memory, but none that the node expects to need: those
    /// that are not applied, that a responding follower lacks, or that may decide about a forwarded proposal.
    pub fn release_spare_entries(&mut self, kept_bytes: u64) {
        let followers = self.role.as_leader().into_iter().flat_map(|it| it.progress().values());
        let replicated = followers.filter(|it| it.takes_entries()).map(|it| it.match_index);
        let last_spare = replicated
            .chain(self.role.commit_at_forwarding())
            .chain(self.state.unanswered.commit_at_forwarding())
            .fold(self.applied_index(), Ord::min);
        if last_spare < self.state.log().tail_first() {
            return;
        }
        if let Some(recorder) = self.recorder() {
            recorder.on_release_spare_entries(kept_bytes);
        }
        self.state.release_entries_to(last_spare, kept_bytes);
    }
}
