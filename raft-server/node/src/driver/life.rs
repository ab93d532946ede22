//! The driver's side of the life cycle: it steps the core with what may pass, and holds requests while the record changes.

use std::mem;

use raft_core::recording::Note;
use raft_core::{Body, Input, LogId, Message, Refusal, RoleKind};
use tokio::sync::oneshot;

use super::next_batch::Backlog;
use super::review::InReview;
use super::state::Driver;
use super::surroundings::surroundings;
use crate::life::Surroundings;
use crate::mailbox::{Arrivals, QueuedMembershipChange};

/// For so many election timeouts requests wait for the identity of a history. Later ones are refused.
const WAITING_TIMEOUTS: u32 = 4;
/// The forwarded messages and the changes that may wait.
const WAITING_MAX: usize = 64;

impl Driver {
    pub(super) fn step_messages(&mut self, arrivals: &mut Arrivals) {
        self.counters.messages_received.add(arrivals.messages.len() as u64);
        self.drop_entries_over_budget(arrivals);
        for message in arrivals.messages.drain(..) {
            // A snapshot is installed once this host holds its data: `SnapshotReport::Received`.
            // A witness needs no data.
            if (!matches!(message.body(), Body::InstallSnapshot(_)) || self.shared.is_witness)
                && let Some(message) =
                    self.next_batch.add_forwarded(message, Backlog::of(&self.core), self.now)
            {
                self.step_message(message);
            }
            if self.handover.is_in_progress() {
                self.step_forwarded();
            }
        }
        for peer in arrivals.unreachable.drain(..) {
            self.step(Input::PeerUnreachable(peer));
        }
    }

    /// Steps the core with a message of a peer, and with those that have waited for it.
    pub(super) fn step_message(&mut self, message: Message) {
        self.end_adoption();
        match self.life.receive(message, surroundings!(self)) {
            Some(message)
                if self.life.is_opening() && matches!(message.body(), Body::Propose(_)) =>
            {
                // A follower repeats what is dropped.
                let forwarded =
                    &mut self.reviews.changing().waiting.get_or_insert_default().forwarded;
                forwarded.extend((forwarded.len() < WAITING_MAX).then_some(message));
            }
            Some(message)
                if self.screen_for_health(&message) && self.screen_for_space(&message) =>
            {
                self.handover.on_message(&message, &self.core);
                // While a guard waits for responses, every cycle is a review.
                if let Some(review) = self.reviews.current() {
                    self.reviews.during(review).forwarding.on_message(&message, &self.core);
                }
                self.step(Input::Message(message));
            }
            _ => {}
        }
        for message in mem::take(&mut self.life.released) {
            self.step_message(message);
        }
    }

    /// Takes what has arrived for the life cycle, and carries out its decisions. Comes before the requests of callers.
    pub(super) fn step_life(&mut self, review: InReview, arrivals: &mut Arrivals) {
        self.end_adoption();
        let around: Surroundings<'_> = surroundings!(self);
        for (from, introduction, dialler) in arrivals.introductions.drain(..) {
            self.life.receive_refused(from, &introduction, dialler, around);
        }
        if mem::take(&mut arrivals.confirms_history) {
            self.life.confirm(around);
        }
        arrivals.host_messages.retain(|&(from, _)| !self.life.refuses(from));
        let peers = &self.reviews.concerns().peers;
        let listed =
            || self.schedule.as_ref().map_or_else(|| peers.listed(), |it| it.listed_hosts());
        let has_leader = self.leader_in_contact().is_some();
        self.life.search(has_leader, listed, around);
        if let Some(change) = self.life.on_cycle(around) {
            // The record shows the outcome.
            let queued = QueuedMembershipChange {
                change,
                if_version: None,
                is_forced: true,
                outcome: oneshot::channel().0,
            };
            if let Some(input) = self.requests.admit_membership_change(queued) {
                self.step(input);
            }
        }
        match self.life.next_repair(surroundings!(self)) {
            Some(queued) if queued.change.record().is_some() => {
                self.requests
                    .admit_membership_change(queued)
                    .into_iter()
                    .for_each(|it| self.step(it));
            }
            // It passes the same guards as the change of an operator.
            Some(queued) => arrivals.membership_changes.insert(0, queued),
            None => {}
        }
        if let Some(retirement) = self.life.retirement.take() {
            arrivals.failure.get_or_insert_with(|| retirement.into());
        }
        if self.life.takes_first_campaign(&self.core) {
            self.step(Input::Campaign);
        }
        let steps_down = self.life.has_lost_data() || self.core.role() != RoleKind::Leader;
        if self.life.is_excluded() && self.core.role() != RoleKind::Follower && steps_down {
            if self.core.role() == RoleKind::Leader {
                self.core.note(self.now, Note::GivesWay("it has lost its data".to_owned()));
            }
            self.step(Input::StepDown);
        }
        if let Some(leader) = self.core.leader_in_contact().filter(|_| self.is_muted()) {
            // Without its ticks the core would not notice that its leader is silent.
            self.step(Input::PeerUnreachable(leader));
        }
        let (life, peers) = (&self.life, &mut self.reviews.during(review).peers);
        peers.follow_life(life.is_listening(), life.is_searching(), life.has_lost_data());
    }

    /// Holds the requests that the core must not get yet, or lets them go on.
    pub(super) fn hold_requests(&mut self, review: InReview, arrivals: &mut Arrivals) {
        // Only this node's life cycle changes the record.
        for queued in arrivals.membership_changes.extract_if(.., |it| it.change.record().is_some())
        {
            let refusal = raft_core::MembershipRefusal::NotAMember(raft_core::NodeId(0));
            let _ = queued.outcome.send(Err(Refusal::Membership(refusal).into()));
        }
        if !self.life.is_changing(&self.core, self.now) {
            if let Some(mut waiting) = self.reviews.during(review).waiting.take() {
                waiting.return_to(arrivals);
                waiting.forwarded.into_iter().for_each(|message| self.step_message(message));
            }
            return;
        }
        let waiting = self.reviews.during(review).waiting.get_or_insert_default();
        waiting.changes.append(&mut arrivals.membership_changes);
        if self.life.is_opening() {
            waiting.proposals.append(&mut arrivals.proposals);
        }
        let time_max = self.core.election_timeout_min().saturating_mul(WAITING_TIMEOUTS);
        let is_late = self.now.since(*waiting.since.get_or_insert(self.now)) > time_max;
        let limits = self.shared.mailbox.limits();
        let mut bytes = 0;
        let fitting = waiting.proposals.iter().take(limits.pending_max).take_while(|proposal| {
            bytes += proposal.command.len() as u64;
            !is_late && bytes <= limits.proposals_bytes_max
        });
        for proposal in waiting.proposals.split_off(fitting.count()) {
            let _ = proposal.outcome.send(Err(Refusal::NotReady.into()));
        }
        for change in waiting.changes.split_off(if is_late {
            0
        } else {
            waiting.changes.len().min(WAITING_MAX)
        }) {
            let _ = change.outcome.send(Err(Refusal::NotReady.into()));
        }
    }

    /// Whether this node leads a shard, or a cluster that may have a member of release 0.1.2. A record excludes that release.
    pub(super) fn refuses_witnesses(&self) -> bool {
        let has_history = self.clock.host().simulation().is_none_or(|host| host.has_history());
        let is_shard = self.snapshots.shared().is_some_and(|it| it.gate().is_some());
        self.core.role() == RoleKind::Leader
            && (is_shard || has_history && !self.core.membership().has_record())
    }

    fn end_adoption(&mut self) {
        if self.life.end_adoption(surroundings!(self)) {
            self.threads.restore(LogId::FIRST_STATE);
        }
    }

    /// Whether a tick is due that would begin a campaign, and the node must not campaign.
    pub(super) fn is_muted(&self) -> bool {
        !self.life.may_campaign() && self.core.campaign_deadline().is_some_and(|at| at <= self.now)
    }
}
