//! The leader: how replication, commitment and reads act together.

mod insight;
mod proposals;
mod reads;
mod sleep;
mod witness;

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::commit;
use super::forwarded::ForwardedToLeader;
use super::lease::Lease;
use super::membership_change::{MembershipChanges, pin_founders};
use super::preference::Preference;
use super::read_index::{ReadQueue, respond_to_read_index};
use super::replication::Replication;
use super::transfer::LeadershipTransfer;
use crate::config::CommitNotification;
use crate::effect::Refusal;
use crate::entry::Entry;
use crate::event::RoleCause;
use crate::input::{EntriesFetched, ReadConsistency, SnapshotSent};
use crate::membership::MembershipRequest;
use crate::message::{AppendEntriesResponse, DeclineReason, MessageRefusal, PreVoteResponse};
use crate::node_map::NodeMap;
use crate::progress::Progress;
use crate::recorded::recorded;
use crate::role::transition::Transition;
use crate::role::votes::QuorumOfVotes;
use crate::state::{CompactionCause, NodeState};
use crate::types::{LogId, LogIndex, NodeId, ReadIndexId, RequestId, Timestamp};

/// Replicates its log (Raft §5.3).
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    replication: Replication,
    reads: ReadQueue,
    forwarded: ForwardedToLeader,
    lease: Lease,
    membership_changes: MembershipChanges,
    /// The transfer in progress. It ends with this leadership at the latest.
    transfer: LeadershipTransfer,
    preference: Preference,
    /// The commit index in the last round that every follower got; zero after a sleep.
    announced_commit: LogIndex,
    heartbeat_deadline: Timestamp,
    quorum_check_deadline: Timestamp,
    /// When a pause of the host has postponed the next check of the quorum.
    check_postponed_at: Option<Timestamp>,
    /// The followers that get the commit index with the next tick.
    uninformed: Vec<NodeId>,
}

recorded! {
    Leader {
        replication, reads, forwarded, lease, membership_changes, transfer, preference,
        announced_commit, heartbeat_deadline, quorum_check_deadline, check_postponed_at,
        uninformed since 2 = Vec::new(),
    }
}

impl Leader {
    /// Begins to lead the term that was won: appends an empty entry and sends it to every member
    /// (Raft §8).
    pub(crate) fn begin(state: &mut NodeState, proof: &QuorumOfVotes) -> Self {
        assert!(proof.term() == state.term(), "votes elect only in their own term");
        state.agreement.on_elected();
        let mut replication = Replication::begin(state);
        let next_index = state.log().last().index.next();
        state.append(Entry::empty(LogId::new(state.term(), next_index)));
        pin_founders(state, &mut replication);
        replication.send_to_all(state);
        replication.send_heartbeats_to_withheld(state);
        let mut lease = Lease::default();
        lease.on_round_begun(state, replication.round());
        Self {
            replication,
            reads: ReadQueue::default(),
            forwarded: ForwardedToLeader::default(),
            lease,
            membership_changes: MembershipChanges::default(),
            transfer: LeadershipTransfer::default(),
            preference: Preference::default(),
            announced_commit: LogIndex::ZERO,
            heartbeat_deadline: state.now().after(state.config().heartbeat_interval),
            quorum_check_deadline: state.now().after(state.config().election_timeout_min),
            check_postponed_at: None,
            uninformed: Vec::new(),
        }
    }

    /// When a tick is next useful.
    pub(crate) fn deadline(&self) -> Timestamp {
        let deadline = self.heartbeat_deadline.min(self.quorum_check_deadline);
        let others = [self.transfer.deadline(), self.reads.deadline()];
        others.into_iter().flatten().fold(deadline, Timestamp::min)
    }

    /// The progress of each other member.
    pub(crate) const fn progress(&self) -> &NodeMap<Box<Progress>> {
        self.replication.progress()
    }

    /// The target of the transfer in progress, if there is one.
    pub(crate) fn transfer_target(&self) -> Option<NodeId> {
        self.transfer.target()
    }

    pub(crate) fn on_tick(&mut self, state: &mut NodeState) -> Option<Transition> {
        if state.now() >= self.quorum_check_deadline {
            self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
            self.check_postponed_at = None;
            if state.config().check_quorum
                && !self.replication.has_recent_contact_with_quorum(state)
            {
                let cause = RoleCause::QuorumLost;
                return Some(Transition::Follower { leader: None, cause });
            }
            // Its followers would refuse their votes to a full member that this node does not reach.
            if state.is_witness() && !self.replication.supplies_full_voter(state) {
                return Some(Transition::Follower { leader: None, cause: RoleCause::Witness });
            }
        }
        if state.storage_is_stalled() {
            let cause = RoleCause::StorageStalled;
            return Some(Transition::Follower { leader: None, cause });
        }
        if state.now() >= self.heartbeat_deadline {
            self.heartbeat_deadline = state.now().after(state.config().heartbeat_interval);
            state.apply.retry_failed_fetch();
            self.replication.remove_expired(state.now());
            self.replication.report_silent(state);
            self.replication.retry_failures(state);
            self.begin_full_round(state);
            self.on_round_begun(state);
            // Every voter has got a later round than that of the reads.
            self.reads.take_spared();
            self.transfer.repeat_request(state, &self.replication);
            self.forfeit_lease_of_transfer();
            self.continue_promotion(state);
            if self.transfer_target().is_none() {
                self.membership_changes.pin_incarnations(state, &mut self.replication);
                self.transfer_to_preferred(state);
            }
            self.compact(state, CompactionCause::Policy);
        }
        if self.reads.deadline().is_some_and(|deadline| state.now() >= deadline) {
            self.ask_spared(state);
        }
        for follower in core::mem::take(&mut self.uninformed) {
            self.replication.send_commit_to(state, follower);
        }
        self.transfer.give_up_late(state);
        None
    }

    /// The follower gets the commit index with the next tick.
    pub(crate) fn announce_commit(&mut self, follower: NodeId) {
        if !self.uninformed.contains(&follower) {
            self.uninformed.push(follower);
        }
    }

    /// Other settings are in force. The followers have the time of a whole election timeout to
    /// respond, since they may have responded last before heartbeats became more frequent.
    pub(crate) fn restart_timers(&mut self, state: &NodeState) {
        let heartbeat_deadline = state.now().after(state.config().heartbeat_interval);
        self.heartbeat_deadline = self.heartbeat_deadline.min(heartbeat_deadline);
        self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
        self.lease.on_settings(state);
    }

    /// The host has not run for a while: the followers get an election timeout to respond, unless they
    /// have not used the last one.
    pub(crate) fn resume(&mut self, state: &NodeState) {
        if self.check_postponed_at.is_none_or(|at| self.replication.has_quorum_since(state, at)) {
            self.check_postponed_at = Some(state.now());
            self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
        }
    }

    /// Begins a change of the membership, or refuses it.
    pub(crate) fn on_change_membership(
        &mut self,
        state: &mut NodeState,
        request: &MembershipRequest,
    ) {
        match self.transfer_target() {
            Some(to) => state.effects.refuse(request.id, Refusal::TransferInProgress { to }),
            None => self.membership_changes.on_request(state, &mut self.replication, request),
        }
    }

    /// Transfers the leadership to a voter of a higher priority that has been caught up for a while.
    fn transfer_to_preferred(&mut self, state: &mut NodeState) {
        if let Some(preferred) = self.preference.due(state, &self.replication) {
            self.transfer.begin(state, &self.replication, None, Some(preferred));
            self.forfeit_lease_of_transfer();
        }
    }

    /// Continues a promotion that waits for its learner, unless a transfer is in progress.
    fn continue_promotion(&mut self, state: &mut NodeState) {
        if self.transfer_target().is_none() {
            self.membership_changes.continue_promotion(state, &mut self.replication);
        }
    }

    /// Transfers the leadership to another voter (thesis §3.10).
    pub(crate) fn on_transfer_leadership(
        &mut self,
        state: &mut NodeState,
        id: RequestId,
        to: Option<NodeId>,
    ) {
        self.transfer.begin(state, &self.replication, Some(id), to);
        self.forfeit_lease_of_transfer();
    }

    /// When the lease ends or ended by this node's clock; `None` if this leader has none. A transfer
    /// in progress suspends it.
    pub(crate) fn lease_end(&self, state: &NodeState) -> Option<Timestamp> {
        if self.transfer.target().is_some() {
            return None;
        }
        self.lease.end(state, &self.replication)
    }

    fn on_round_begun(&mut self, state: &NodeState) {
        self.lease.on_round_begun(state, self.replication.round());
        // In a cluster of one there are no responses.
        self.lease.on_response(state, &self.replication);
    }

    fn forfeit_lease_of_transfer(&mut self) {
        if self.transfer.has_requested_campaign() {
            self.lease.forfeit();
        }
    }

    /// The target of a transfer does not campaign, or another member could not.
    pub(crate) fn on_transfer_declined(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        reason: DeclineReason,
    ) {
        match reason {
            DeclineReason::StorageStalled => self.replication.on_declined(state, from),
            DeclineReason::NotVoter => self.replication.on_position_request(state, from),
        }
        self.transfer.on_declined(state, from, reason);
    }

    /// A voter would lose the election of this term, as it found out by a pre-vote of its own.
    pub(crate) fn on_pre_vote_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: PreVoteResponse,
    ) {
        if !response.granted && response.campaign_term == state.term().next() {
            self.transfer.on_lost_pre_vote(state, from);
        }
    }

    /// Registers reads and confirms them with a round of heartbeats (thesis §6.4), or permits them
    /// at once if the lease holds and may be used (thesis §6.4.1).
    pub(crate) fn on_read(
        &mut self,
        state: &mut NodeState,
        requests: Vec<RequestId>,
        consistency: ReadConsistency,
    ) {
        if !commit::has_committed_in_term(state) {
            state.effects.refuse_all(requests, Refusal::NotReady);
            return;
        }
        let holds_lease = self.lease_end(state).is_some_and(|end| state.now() < end);
        let may_use_lease = match consistency {
            ReadConsistency::Linearizable => false,
            ReadConsistency::Leased | ReadConsistency::Local { .. } => true,
        };
        if may_use_lease && holds_lease {
            state.complete_reads_at(state.commit_index(), requests);
            return;
        }
        self.reads.register(requests);
        self.confirm_reads(state);
    }

    /// Whether this leader responds to requests of the node: to a member, and to one whose removal is not
    /// committed, which does not know of it.
    fn serves(&self, state: &NodeState, node: NodeId) -> bool {
        state.membership().contains(node) || self.replication.withholds_from(node)
    }

    /// A member requests the read index for reads of its own.
    pub(crate) fn on_read_index(&mut self, state: &mut NodeState, from: NodeId, id: ReadIndexId) {
        if !self.serves(state, from) {
            return;
        }
        if commit::has_committed_in_term(state) && !state.is_witness() {
            self.confirm_read_of_peer(state, from, id);
        } else {
            respond_to_read_index(state, from, id, None);
        }
    }

    /// A follower responded to an append.
    ///
    /// # Errors
    /// When the response cannot be one to an append of this term; it has no effect then.
    pub(crate) fn on_append_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: AppendEntriesResponse,
    ) -> Result<Option<Transition>, MessageRefusal> {
        self.replication.on_append_response(state, from, response)?;
        self.continue_promotion(state);
        let next = self.advance_commit(state);
        self.confirm_reads(state);
        self.lease.on_response(state, &self.replication);
        if next.is_none() {
            self.transfer.request_campaign(state, &self.replication);
            self.replication.send_positions(state);
            if state.is_witness() {
                self.hand_over(state);
            }
        }
        self.forfeit_lease_of_transfer();
        Ok(next)
    }

    /// Advances the commit index if a quorum holds more entries durably than it covers. Returns the
    /// change of role that a committed configuration causes.
    pub(crate) fn advance_commit(&mut self, state: &mut NodeState) -> Option<Transition> {
        let next = commit::next_commit_index(state, &self.replication);
        if let Some(index) = next {
            state.commit_to(index);
        }
        self.replication.release_withheld(state);
        let index = next?;
        self.replication.announce_removals(state);
        match state.config().commit_notification {
            CommitNotification::NextMessage => {
                // Callers wait there until the node knows of the commit.
                for node in self.forwarded.on_committed(index) {
                    self.replication.send_heartbeat_to(state, node);
                }
            }
            CommitNotification::Immediate => self.replication.send_heartbeats(state),
        }
        let next = self.membership_changes.on_commit_advanced(state, &mut self.replication);
        // Without a removed voter the others may be a quorum.
        self.confirm_reads(state);
        next
    }

    /// Leadership is lost: reads that are not confirmed are refused, so that a retry is safe, and a
    /// change of the membership ends. A transfer in progress now waits for the next leader.
    pub(crate) fn end(self, state: &mut NodeState) {
        self.membership_changes.end(state);
        let refusal = state.not_leader();
        state.effects.refuse_all(self.reads.into_requests(), refusal);
        self.transfer.await_successor(state);
    }

    /// The store reported the result of the request of these followers.
    pub(crate) fn on_entries_fetched(
        &mut self,
        state: &mut NodeState,
        followers: &[NodeId],
        fetched: &EntriesFetched,
    ) {
        self.replication.on_entries_fetched(state, followers, fetched);
    }

    /// A snapshot can be sent, or there is none.
    pub(crate) fn on_snapshot_taken(&mut self, state: &mut NodeState, can_be_sent: bool) {
        self.replication.on_snapshot_taken(state, can_be_sent);
    }

    /// A transfer has ended.
    pub(crate) fn on_snapshot_sent(&mut self, state: &mut NodeState, sent: SnapshotSent) {
        self.replication.on_snapshot_sent(state, sent);
    }

    /// Compacts the log as far as the followers' needs permit.
    pub(crate) fn compact(&self, state: &mut NodeState, cause: CompactionCause) {
        let retentions = self.replication.retentions(state);
        state.compact(cause, retentions.into_iter());
    }

    /// Messages to this peer may be lost.
    pub(crate) fn on_peer_unreachable(&mut self, state: &mut NodeState, peer: NodeId) {
        self.replication.on_peer_unreachable(peer);
        self.ask_spared(state);
    }

    /// The peer has lost its data: it runs with a new incarnation.
    pub(crate) fn on_new_incarnation(&mut self, state: &NodeState, peer: NodeId) {
        self.replication.on_new_incarnation(state, peer);
    }
}
