//! Reading a node's state.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Node, Status};
use crate::config::Config;
use crate::contradiction::Contradiction;
use crate::event::RoleKind;
use crate::explain::{Explanation, LeaderFinding};
use crate::membership::Membership;
use crate::state::insight;
use crate::types::{LogId, LogIndex, NodeId, Round, Term, Timestamp};

impl Node {
    /// A snapshot of the node's state. Costs a few allocations: not for every step.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::new(&self.state, &self.role)
    }

    /// What the node waits for, and why: a missing leader, entries that are not committed or not
    /// applied, reads, followers, changes of the membership, compaction. Costs allocations: not for
    /// every step.
    #[must_use]
    pub fn explain(&self, now: Timestamp) -> Explanation {
        let now = now.max(self.state.now());
        let mut findings = Vec::new();
        if self.halted {
            findings.push(LeaderFinding::Halted.into());
        }
        self.role.explain(&self.state, now, &mut findings);
        insight::explain_any_role(&self.state, now, &mut findings);
        let (term, leader) = (self.state.term(), self.state.leader());
        Explanation::new(self.state.id(), self.role.kind(), term, leader, findings)
    }

    /// The leader whose log contradicts what is committed here, if there is one: this node must not serve
    /// reads of any consistency then. Cheap.
    #[must_use]
    pub const fn contradiction(&self) -> Option<Contradiction> {
        self.state.agreement.contradiction()
    }

    /// Its configuration, with the settings in force; cheap.
    #[must_use]
    pub const fn config(&self) -> &Config {
        self.state.config()
    }

    /// Whether its disk had made no progress for
    /// [`storage_stall_timeout`](crate::Settings::storage_stall_timeout) at its last step; cheap.
    #[must_use]
    pub fn is_storage_stalled(&self) -> bool {
        self.state.storage_is_stalled()
    }

    /// The last entry of the snapshot that it would send to a follower; cheap.
    #[must_use]
    pub fn usable_snapshot(&self) -> Option<LogId> {
        self.state.snapshots.usable(self.state.log().terms())
    }

    /// At a leader whose membership has a witness: the full voters that are known to lack nothing but what the witnesses
    /// keep. If there is only one, the cluster stops without it. Cheap.
    #[must_use]
    pub fn full_copies(&self) -> Option<usize> {
        self.role.as_leader()?.full_copies(&self.state)
    }

    /// Its role; cheap.
    #[must_use]
    pub const fn role(&self) -> RoleKind {
        self.role.kind()
    }

    /// Its term; cheap.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.state.term()
    }

    /// The leader of this term, if known, this node included; cheap.
    #[must_use]
    pub const fn leader(&self) -> Option<NodeId> {
        self.state.leader()
    }

    /// The leader of this term, if this node had contact with it within the shortest election timeout, or
    /// leads itself; cheap. [`leader`](Self::leader) is also one that has stopped: a node that does not
    /// campaign stays in its term.
    #[must_use]
    pub fn leader_in_contact(&self) -> Option<NodeId> {
        self.state.leader().filter(|_| self.role.has_leader_contact(&self.state))
    }

    /// At a leader: the last round of heartbeats that it has begun, and the last one to which a quorum has
    /// responded. Once the second exceeds an earlier value of the first, no later leader was elected before that
    /// value was read. Each linearizable read begins a round. Unlike the read, this does not wait for the state
    /// machine.
    #[must_use]
    pub fn heartbeat_rounds(&self) -> Option<(Round, Round)> {
        self.role.as_leader().map(|leader| leader.heartbeat_rounds(&self.state))
    }

    /// At a leader: each follower whose log is known to agree, with the last committed entry that was sent to it. That is
    /// the commit index which it learns from [`announce_commit`](Self::announce_commit); cheap.
    pub fn announceable_commits(&self) -> impl Iterator<Item = (NodeId, LogIndex)> {
        let followers =
            self.role.as_leader().into_iter().flat_map(|leader| leader.progress().iter());
        followers.filter_map(|(&follower, progress)| {
            Some((follower, progress.announceable_commit(self.commit_index())?))
        })
    }

    /// The shortest election timeout in force, which may be a setting of the cluster; cheap.
    #[must_use]
    pub fn election_timeout_min(&self) -> Duration {
        self.state.config().election_timeout_min
    }

    /// The candidate that it voted for in this term; cheap.
    #[must_use]
    pub const fn voted_for(&self) -> Option<NodeId> {
        self.state.term.voted_for()
    }

    /// Its commit index; cheap.
    #[must_use]
    pub const fn commit_index(&self) -> LogIndex {
        self.state.commit_index()
    }

    /// The last entry that its state machine has applied; cheap.
    #[must_use]
    pub const fn applied_index(&self) -> LogIndex {
        self.state.apply.applied()
    }

    /// The entry that its state machine has to reach before the node serves requests, while the state
    /// machine is restored to a snapshot of the leader: meanwhile the node refuses proposals and reads, and
    /// leaves elections to others if it can; cheap.
    #[must_use]
    pub fn restoring_to(&self) -> Option<LogIndex> {
        self.state.restore.target()
    }

    /// The last entry that is durable; cheap.
    #[must_use]
    pub const fn persisted_index(&self) -> LogIndex {
        self.state.log().persisted()
    }

    /// The entry before the first one of its log; cheap.
    #[must_use]
    pub fn log_base(&self) -> LogId {
        self.state.log().base()
    }

    /// Its last entry, durable or not; cheap.
    #[must_use]
    pub fn last_log(&self) -> LogId {
        self.state.log().last()
    }

    /// The term of an entry that is in its log, or of the one before the first; cheap.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.state.log().term_at(index)
    }
    /// The latest configuration that is known here to be committed, or else the first one in the log; cheap.
    #[must_use]
    pub fn committed_membership(&self) -> &Arc<Membership> {
        self.state.memberships.committed(self.state.commit_index())
    }

    /// The configuration in force at an entry of the log or at its base, with its own index: what a
    /// snapshot up to there carries (Raft §7). `None` if it is not known any more; cheap.
    #[must_use]
    pub fn membership_at(&self, index: LogIndex) -> Option<(LogIndex, &Membership)> {
        self.state.memberships.at(index)
    }
}
