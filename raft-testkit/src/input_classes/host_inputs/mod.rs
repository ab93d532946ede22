//! Classes of the inputs that the host of a node gives to it.

mod membership;

use raft_core::{
    ApplyFailure, EntriesFetched, Input, LogIndex, NodeId, PersistId, Proposal, ReadConsistency,
    RequestId, RoleKind, SendOutcome, SnapshotSent, SnapshotTaken,
};

use super::context::Context;
use crate::run_statistics::run_statistics;

run_statistics! {
    /// How often each class of inputs of the host was given to a node.
    HostInputs {
        /// Before a deadline.
        tick_early,
        /// At the deadline, or up to an election timeout later.
        tick_due,
        /// The host was paused.
        tick_an_election_timeout_late,
        /// A batch of one command.
        propose_one,
        /// A batch of several.
        propose_several,
        /// Without any byte.
        propose_an_empty_command,
        /// Of the largest size that is permitted.
        propose_the_largest_command,
        /// Refused because of its size.
        propose_a_larger_command,
        /// At a leader.
        propose_at_a_leader,
        /// At a follower.
        propose_at_a_follower,
        /// At a node that campaigns.
        propose_at_a_candidate,
        /// The leader accepts what followers forward.
        accept_forwarded,
        /// It does not.
        accept_no_forwarded,
        /// A batch of one read.
        read_one,
        /// A batch of several.
        read_several,
        /// With a round of messages.
        read_linearizable,
        /// By a lease.
        read_leased,
        /// From the local state.
        read_local,
        /// Whichever version the membership has.
        change_any_version,
        /// The version in force.
        change_the_version_in_force,
        /// Another one.
        change_another_version,
        /// A learner that is no member.
        change_adds_a_learner,
        /// A learner that is one.
        change_adds_a_member,
        /// A learner without a known incarnation.
        change_adds_a_learner_of_any_incarnation,
        /// A learner, at once.
        change_promotes_now,
        /// A learner, once it has caught up.
        change_promotes_later,
        /// A node that is no learner.
        change_promotes_no_learner,
        /// A voter.
        change_demotes_a_voter,
        /// Another node.
        change_demotes_no_voter,
        /// A member.
        change_removes_a_member,
        /// The leader itself.
        change_removes_the_leader,
        /// A node that is no member.
        change_removes_no_member,
        /// By a later incarnation.
        change_replaces_by_a_later_incarnation,
        /// By the same or an earlier one.
        change_replaces_by_no_later_incarnation,
        /// The addresses of a member.
        change_updates_addresses,
        /// The priority of a member.
        change_sets_a_priority,
        /// The settings of the cluster.
        change_updates_settings,
        /// One voter at most is added or removed.
        change_sets_one_voter,
        /// Several voters: through a joint configuration.
        change_sets_several_voters,
        /// Members that are new.
        change_sets_new_members,
        /// Another incarnation of a present voter.
        change_sets_another_incarnation_of_a_voter,
        /// Another incarnation of a present learner.
        change_sets_another_incarnation_of_a_learner,
        /// At a follower.
        campaign_at_a_follower,
        /// At a node that leads or campaigns.
        campaign_at_another_node,
        /// At a leader.
        step_down_at_a_leader,
        /// At another node.
        step_down_at_another_node,
        /// To the voter that the leader selects.
        transfer_to_any,
        /// To another voter.
        transfer_to_a_voter,
        /// To the leader itself.
        transfer_to_itself,
        /// To a node without a vote.
        transfer_to_no_voter,
        /// The latest of the changes that were reported.
        persisted_latest,
        /// An earlier one, again.
        persisted_earlier,
        /// Entries that are still needed.
        fetched_entries,
        /// Entries that the log has compacted meanwhile.
        fetched_compacted_entries,
        /// None: the store has failed.
        fetched_nothing,
        /// Another entry.
        applied_first,
        /// An entry that was reported before.
        applied_again,
        /// Another entry.
        durably_applied_first,
        /// An entry that was reported before.
        durably_applied_again,
        /// Nothing can be removed.
        compact_nothing,
        /// A part of the log.
        compact_a_part,
        /// The whole log.
        compact_the_whole_log,
        /// The last removed entry is a configuration.
        compact_up_to_a_membership,
        /// The snapshot covers what is applied.
        snapshot_taken_of_the_last_applied_entry,
        /// It covers less.
        snapshot_taken_of_an_earlier_entry,
        /// There is none.
        snapshot_taken_failed,
        /// The snapshot has arrived.
        snapshot_sent,
        /// It has not.
        snapshot_sent_failed,
        /// Its receiver is no longer a member.
        snapshot_sent_to_a_removed_member,
        /// At the next entry.
        apply_failed_at_the_next_entry,
        /// Entries before it were applied.
        apply_failed_after_other_entries,
        /// The leader.
        peer_unreachable_leader,
        /// Another member.
        peer_unreachable_member,
        /// Neither.
        peer_unreachable_other_node,
    }
}

impl HostInputs {
    /// A node is to handle this input.
    pub(super) fn count(&mut self, at: &Context<'_>, input: &Input) {
        let role = at.status.role;
        match input {
            Input::Tick => self.count_tick(at),
            // They have a table of their own.
            Input::Message(_) => {}
            Input::Propose(proposals) => self.count_proposals(at, proposals),
            Input::AcceptForwarded(true) => self.accept_forwarded += 1,
            Input::AcceptForwarded(false) => self.accept_no_forwarded += 1,
            Input::Read { requests, consistency } => self.count_reads(requests, *consistency),
            Input::ChangeMembership(request) => self.count_change(at, request),
            Input::Campaign if role == RoleKind::Follower => self.campaign_at_a_follower += 1,
            Input::Campaign => self.campaign_at_another_node += 1,
            Input::StepDown if role == RoleKind::Leader => self.step_down_at_a_leader += 1,
            Input::StepDown => self.step_down_at_another_node += 1,
            Input::TransferLeadership { id: _, to } => self.count_transfer(at, *to),
            Input::Persisted(id) => self.count_persisted(at, *id),
            Input::EntriesFetched(fetched) => self.count_fetched(at, fetched),
            Input::Applied(index) if *index > at.status.applied_index => self.applied_first += 1,
            Input::Applied(_) => self.applied_again += 1,
            Input::DurablyApplied(index) if *index > at.status.durably_applied_index => {
                self.durably_applied_first += 1;
            }
            Input::DurablyApplied(_) => self.durably_applied_again += 1,
            Input::Compact => self.count_compaction(at),
            Input::SnapshotTaken(taken) => self.count_snapshot_taken(at, *taken),
            Input::SnapshotSent(sent) => self.count_snapshot_sent(at, *sent),
            Input::ApplyFailed(ApplyFailure { index, reason: _ }) => {
                if *index == at.status.applied_index.next() {
                    self.apply_failed_at_the_next_entry += 1;
                } else {
                    self.apply_failed_after_other_entries += 1;
                }
            }
            Input::PeerUnreachable(peer) => self.count_unreachable(at, *peer),
        }
    }

    fn count_tick(&mut self, at: &Context<'_>) {
        let deadline = at.node.deadline();
        if at.now < deadline {
            self.tick_early += 1;
        } else if at.now.since(deadline) < at.status.settings.election_timeout_min {
            self.tick_due += 1;
        } else {
            self.tick_an_election_timeout_late += 1;
        }
    }

    fn count_proposals(&mut self, at: &Context<'_>, proposals: &[Proposal]) {
        let batch =
            if proposals.len() > 1 { &mut self.propose_several } else { &mut self.propose_one };
        *batch += 1;
        let role = match at.status.role {
            RoleKind::Leader => &mut self.propose_at_a_leader,
            RoleKind::Follower => &mut self.propose_at_a_follower,
            RoleKind::PreCandidate | RoleKind::Candidate => &mut self.propose_at_a_candidate,
        };
        *role += 1;
        let bytes_max = at.status.settings.limits.command_bytes_max;
        for Proposal { id: _, command } in proposals {
            let bytes = command.len() as u64;
            self.propose_an_empty_command += u64::from(bytes == 0);
            self.propose_the_largest_command += u64::from(bytes == bytes_max);
            self.propose_a_larger_command += u64::from(bytes > bytes_max);
        }
    }

    fn count_reads(&mut self, requests: &[RequestId], consistency: ReadConsistency) {
        let batch = if requests.len() > 1 { &mut self.read_several } else { &mut self.read_one };
        *batch += 1;
        let kind = match consistency {
            ReadConsistency::Linearizable => &mut self.read_linearizable,
            ReadConsistency::Leased => &mut self.read_leased,
            ReadConsistency::Local { staleness_max: _ } => &mut self.read_local,
        };
        *kind += 1;
    }

    fn count_transfer(&mut self, at: &Context<'_>, to: Option<NodeId>) {
        let class = match to {
            None => &mut self.transfer_to_any,
            Some(to) if to == at.status.node => &mut self.transfer_to_itself,
            Some(to) if at.status.membership.voters.contains(&to) => &mut self.transfer_to_a_voter,
            Some(_) => &mut self.transfer_to_no_voter,
        };
        *class += 1;
    }

    fn count_persisted(&mut self, at: &Context<'_>, id: PersistId) {
        let is_earlier = id < at.last_persisted;
        *(if is_earlier { &mut self.persisted_earlier } else { &mut self.persisted_latest }) += 1;
    }

    fn count_fetched(&mut self, at: &Context<'_>, fetched: &EntriesFetched) {
        let EntriesFetched { id: _, from, entries } = fetched;
        let class = if entries.is_empty() {
            &mut self.fetched_nothing
        } else if *from < at.status.first_index {
            &mut self.fetched_compacted_entries
        } else {
            &mut self.fetched_entries
        };
        *class += 1;
    }

    fn count_compaction(&mut self, at: &Context<'_>) {
        let durable: LogIndex = at.status.durably_applied_index;
        if durable < at.status.first_index {
            self.compact_nothing += 1;
            return;
        }
        let is_whole = durable == at.status.last_log.index;
        *(if is_whole { &mut self.compact_the_whole_log } else { &mut self.compact_a_part }) += 1;
        self.compact_up_to_a_membership += u64::from(at.has_membership_at(durable));
    }

    fn count_snapshot_taken(&mut self, at: &Context<'_>, taken: SnapshotTaken) {
        let class = match taken {
            SnapshotTaken::Durable { last } if last.index >= at.status.applied_index => {
                &mut self.snapshot_taken_of_the_last_applied_entry
            }
            SnapshotTaken::Durable { last: _ } => &mut self.snapshot_taken_of_an_earlier_entry,
            SnapshotTaken::Failed => &mut self.snapshot_taken_failed,
        };
        *class += 1;
    }

    fn count_snapshot_sent(&mut self, at: &Context<'_>, sent: SnapshotSent) {
        let SnapshotSent { to, last: _, outcome } = sent;
        let class = match outcome {
            SendOutcome::Delivered => &mut self.snapshot_sent,
            SendOutcome::Failed => &mut self.snapshot_sent_failed,
        };
        *class += 1;
        let is_member = at.status.membership.contains(to);
        self.snapshot_sent_to_a_removed_member += u64::from(!is_member);
    }

    fn count_unreachable(&mut self, at: &Context<'_>, peer: NodeId) {
        let class = if at.status.leader == Some(peer) && peer != at.status.node {
            &mut self.peer_unreachable_leader
        } else if at.status.membership.contains(peer) {
            &mut self.peer_unreachable_member
        } else {
            &mut self.peer_unreachable_other_node
        };
        *class += 1;
    }
}
