//! Keeps the leadership away from a node while a healthier voter exists.
//!
//! A follower that is not healthy tells its leader so with each heartbeat, and declines to lead, as the core does
//! during a restore. The core of the leader then passes it over in every transfer, also in a release that knows nothing
//! of health. A leader that is not healthy finds the best health among the voters. If that is better than its own, it
//! transfers its leadership. If no voter is healthy, it tells the followers the best health, and those that have it stop
//! declining. So a node moves its leadership by itself only to a healthier one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::recording::Note;
use raft_core::{
    Body, DeclineReason, Incarnation, Input, Message, NodeId, RoleKind, Rpc, TimeoutNowResponse,
};

use super::health_watch::GivingWay;
use super::review::InReview;
use super::state::Driver;
use crate::mailbox::{Arrivals, HealthMessage, HostMessage};
use crate::observation::health::Health;

/// The name by which log filters select this file.
pub(super) const TARGET: &str = "raft_server::node::driver::health";

/// How often a node asks for the free space of its disk.
pub(super) const SPACE_INTERVAL: Duration = Duration::from_millis(250);

/// Each transfer that fails holds up the writes, so the pause before the next one doubles, so many times.
pub(super) const DOUBLINGS_MAX: u32 = 4;

impl Driver {
    /// Finds the health of this node. Comes after the completions of a cycle, and before its messages.
    pub(super) fn examine_health(&mut self, has_paused: bool) {
        let steps = self.counters.applier_steps.get();
        let ready = self.core.commit_index().min(self.core.persisted_index());
        let has_work = self.core.applied_index() < ready
            || self.counters.applier_tasks.get() < self.threads.applier_tasks();
        // During a restore the core itself declines to lead, and gives way.
        let waits = has_work && self.core.restoring_to().is_none() && self.has_timers();
        let unchanged = self.health.waiting.filter(|&(before, _)| before == steps && !has_paused);
        self.health.waiting = waits.then(|| unchanged.unwrap_or((steps, self.now)));
        self.health.watch_commits(&self.core, self.now, has_paused);
        self.examine_withdrawal();

        let is_draining = self.schedule.as_ref().is_some_and(|schedule| schedule.is_draining());
        let own = if is_draining || self.shared.is_leaving() {
            Health::Leaving
        } else if self.is_machine_stalled() {
            Health::Stalled
        } else if self.is_low_on_space() && self.has_timers() {
            Health::LowOnSpace
        } else if self.shared.is_impaired.load(Ordering::Acquire) || self.life.lacks_roles() {
            Health::Impaired
        } else {
            Health::Healthy
        };
        if own != self.health.own {
            (self.health.own, self.health.next_telling, self.health.giving_way) =
                (own, self.now, None);
            self.shared.health.send(own);
            self.log_health(own);
        }
    }

    pub(super) fn is_machine_stalled(&self) -> bool {
        self.health.stalled_for(self.now) >= self.core.config().stall_timeout()
    }

    /// Whether the state machine has made no progress for longer than any command may take.
    pub(super) fn is_machine_hung(&self) -> bool {
        let stall_timeout = self.core.config().stall_timeout();
        let hang_time = self.requests.time_max().max(stall_timeout.saturating_mul(2));
        self.health.stalled_for(self.now) >= hang_time
    }

    /// Tells the leader of the health of this node, and declines to lead. Returns false if the core must not get the
    /// message, because it requests a campaign or a response that would mislead.
    pub(super) fn screen_for_health(&mut self, message: &Message) -> bool {
        let is_withdrawn = self.is_withdrawn();
        if self.health.own == Health::Healthy && !is_withdrawn {
            return true;
        }
        if is_withdrawn && matches!(message.body(), Body::PreVoteResponse(_)) {
            return false;
        }
        let (leader, identity) = (message.from, self.shared.identity);
        let is_request = matches!(message.body(), Body::TimeoutNow(_));
        // A learner that declined would not be promoted.
        let applies = (is_request || matches!(message.body(), Body::AppendEntries(_)))
            && (self.core.leader(), self.core.term()) == (Some(leader), message.term())
            && self.core.membership().voters.contains(&identity.node);
        if !applies || !(self.health.may_tell(&self.core, self.now) || is_request) {
            return true;
        }
        self.tell(leader, HealthMessage::Own(self.health.own));
        // A witness declines only to shed its log. Any full member serves more than a witness that leads.
        let declines = !self.shared.is_witness
            && !self.core.membership().is_witness(leader)
            && self.health.declines(leader, &self.core, self.now)
            || is_withdrawn;
        if declines {
            self.decline(leader, Some(message.from_incarnation), DeclineReason::StorageStalled);
        }
        !(declines && is_request)
    }

    /// Sends the leader of this term what a node responds that does not campaign.
    pub(super) fn decline(
        &self,
        leader: NodeId,
        incarnation: Option<Incarnation>,
        reason: DeclineReason,
    ) {
        let (identity, response) = (self.shared.identity, TimeoutNowResponse { reason });
        if let Ok(rpc) = Rpc::new(self.core.term(), Body::TimeoutNowResponse(response)) {
            self.counters.messages_sent.add(1);
            self.transport.send(Message {
                cluster: identity.cluster,
                group: identity.group,
                from: identity.node,
                from_incarnation: identity.incarnation,
                to: leader,
                to_incarnation: incarnation,
                rpc,
            });
        }
    }

    /// Takes the messages about health. A leader that is not healthy compares itself with the other voters.
    pub(super) fn step_health(&mut self, _: InReview, arrivals: &mut Arrivals) {
        for (from, message) in arrivals.health_messages.drain(..) {
            if let HealthMessage::Search(search) = message {
                self.on_search(from, search);
            } else {
                self.health.on_heard(from, message, &self.core, self.now);
            }
        }
        // Without ticks no follower seems to keep up.
        let leads = self.core.role() == RoleKind::Leader && !self.are_ticks_withheld();
        if leads && self.health.own != Health::Healthy && self.has_healthier_follower() {
            self.give_way();
        } else {
            self.health.giving_way = None;
            self.seek_voters();
        }
    }

    /// Also tells the voters the best health among them, if none is healthy.
    fn has_healthier_follower(&mut self) -> bool {
        let of_others = self.health.best_of_others(&self.core, self.now);
        let best = of_others.into_iter().fold(self.health.own, Ord::min);
        self.shared.best_health.send_if_modified(|known| std::mem::replace(known, best) != best);
        if of_others > Some(Health::Healthy) && self.health.may_tell(&self.core, self.now) {
            let voters = self.core.membership().voters.iter().copied();
            for voter in voters.filter(|&voter| voter != self.shared.identity.node) {
                self.tell(voter, HealthMessage::Best(best));
            }
        }
        best < self.health.own && self.has_timers()
    }

    fn give_way(&mut self) {
        if self.is_time_to_give_way() {
            tracing::info!(target: TARGET, "this node transfers its leadership: {}", self.health.own);
            self.core.note(self.now, Note::GivesWay(self.health.own.to_string()));
            let id = self.requests.unused_id();
            self.step(Input::TransferLeadership { id, to: None });
        }
    }

    /// Whether the reason to give way has lasted for a while: a voter that is about to have the same trouble, such as the
    /// same long command, has said so by then. A yes counts as an attempt.
    fn is_time_to_give_way(&mut self) -> bool {
        let now = self.now;
        let (wait, is_certain) = if self.health.own == Health::Stalled {
            (self.core.config().stall_timeout(), self.is_machine_hung())
        } else {
            (self.core.election_timeout_min().saturating_mul(2), true)
        };
        let GivingWay { since, transfers } = **self
            .health
            .giving_way
            .get_or_insert_with(|| Box::new(GivingWay { since: now, transfers: 0 }));
        let is_time = is_certain && now.since(since) >= wait.saturating_mul(1 << transfers);
        if is_time {
            let transfers = (transfers + 1).min(DOUBLINGS_MAX);
            self.health.giving_way = Some(Box::new(GivingWay { since: now, transfers }));
        }
        is_time
    }

    pub(super) fn is_low_on_space(&mut self) -> bool {
        if self.witness_space.as_ref().is_some_and(|space| space.is_short()) {
            return true;
        }
        if let Some(schedule) = &self.schedule {
            return schedule.is_low_on_space();
        }
        let Some(snapshots) = self.snapshots.shared() else { return false };
        if self.now >= self.health.next_space_check {
            self.health.next_space_check = self.now.after(SPACE_INTERVAL);
            snapshots.ask_for_space();
        }
        snapshots.is_low_on_space()
    }

    /// Without host messages a leader takes every voter for healthy, and those that are not healthy decline.
    pub(super) fn tell(&self, to: NodeId, message: HealthMessage) {
        let _ = self.transport.send_to_host(to, HostMessage::Health(message).encode());
    }

    fn log_health(&self, own: Health) {
        // A host logs its lack of space once for all groups.
        let is_of_host = self.schedule.is_some() && own != Health::Stalled;
        if own == Health::Leaving || is_of_host {
            tracing::debug!(target: TARGET, "the health of this node has changed: {own}");
        } else if own == Health::Healthy {
            tracing::info!(target: TARGET, "this node is healthy again");
        } else if own == Health::LowOnSpace && self.shared.is_witness {
            tracing::warn!(
                target: TARGET,
                "this witness is low on disk space: it keeps no entries for a full member that is down"
            );
        } else {
            tracing::warn!(target: TARGET, "this node leaves the leadership to healthier voters: {own}");
        }
    }
}
