//! Lets the followers learn what is committed before the target of a transfer campaigns.
//!
//! A command that a follower forwards while the term ends gets no response. The follower refuses it, so that a retry is
//! safe, if no entry after its commit index at that time has the same bytes. Otherwise the outcome is unknown, and
//! clients often send equal commands. The log does not grow during a transfer. So once a follower has confirmed that all
//! of it is committed, the follower has a response to each earlier command, and can refuse each later one.

use raft_core::{
    AppendOutcome, Body, Event, FollowerProposals, Input, LogIndex, Message, Node, NodeId,
    ReadConsistency, RoleKind, Round, Timestamp,
};

use super::cycle::Driver;

/// A follower that has not responded after so many heartbeat intervals is not waited for.
const HEARTBEATS_MAX: u32 = 4;

/// Which followers of a leader know that its whole log is committed, and the request that waits for the others.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// That of the last append that was sent.
    round: Option<Round>,
    /// The last entry, if it is committed, and the last round that began before that.
    committed: Option<(LogIndex, Option<Round>)>,
    /// The followers that have that entry, and have responded to a later round.
    informed: Vec<NodeId>,
    transfer: Option<Box<Transfer>>,
}

#[derive(Debug)]
struct Transfer {
    /// From then on the request waits for no follower. The rest of the election timeout is for the campaign.
    deadline: Timestamp,
    request: Option<Message>,
    has_begun_round: bool,
}

impl Handover {
    /// When a request that waits is sent in any case.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.transfer.as_ref().filter(|it| it.request.is_some()).map(|it| it.deadline)
    }

    pub(super) fn on_event(&mut self, event: &Event, core: &Node, now: Timestamp) {
        if matches!(event, Event::TransferStarted { .. }) {
            let rounds = core.config().heartbeat_interval.saturating_mul(HEARTBEATS_MAX);
            let deadline = now.after(rounds.min(core.election_timeout_min() / 2));
            let forwards = core.config().follower_proposals == FollowerProposals::Forward;
            self.transfer = forwards
                .then(|| Box::new(Transfer { deadline, request: None, has_begun_round: false }));
        } else if matches!(event, Event::TransferFailed { .. } | Event::RoleChanged { .. }) {
            self.transfer = None;
        }
    }

    /// The core sends a message. Returns it unless it is the request to campaign, which waits.
    pub(super) fn on_send(&mut self, message: Message) -> Option<Message> {
        if let Body::AppendEntries(append) = message.body() {
            self.round = Some(append.round);
        } else if let (Body::TimeoutNow(_), Some(transfer)) = (message.body(), &mut self.transfer) {
            transfer.request = Some(message);
            return None;
        }
        Some(message)
    }

    /// The core is about to get a message.
    pub(super) fn on_message(&mut self, message: &Message, core: &Node) {
        if let Body::AppendEntriesResponse(response) = message.body()
            && let Some((last, round)) = self.committed
            && Some(response.round) > round
            && response.outcome == (AppendOutcome::Matched { match_index: last })
            && message.term() == core.term()
            && core.membership().contains(message.from)
            && !self.informed.contains(&message.from)
        {
            self.informed.push(message.from);
        }
    }

    fn observe(&mut self, core: &Node) {
        let last = core.last_log().index;
        let is_committed = core.role() == RoleKind::Leader && core.commit_index() == last;
        if self.committed.map(|(index, _)| index) != is_committed.then_some(last) {
            self.committed = is_committed.then_some((last, self.round));
            self.informed.clear();
        }
    }
}

impl Driver {
    /// Sends the request to campaign once the followers that keep up are informed, and begins the round that informs them.
    pub(super) fn step_handover(&mut self) {
        self.handover.observe(&self.core);
        if self.handover.deadline().is_none() {
            return;
        }
        let has_timers = self.has_timers();
        let Handover { committed, informed, transfer: Some(transfer), .. } = &mut self.handover
        else {
            return;
        };
        let mut awaited = self.core.status().progress;
        awaited.retain(|node, it| it.is_caught_up && !it.is_removed && !informed.contains(node));
        if awaited.is_empty() || transfer.deadline <= self.now || !has_timers {
            transfer.request.take().into_iter().for_each(|request| self.transport.send(request));
        } else if let Some((last, _)) = *committed
            && awaited.values().all(|it| it.match_index == last)
            && !std::mem::replace(&mut transfer.has_begun_round, true)
        {
            // A read begins a round at once. Writes are refused until the transfer ends.
            let requests = vec![self.requests.unused_id()];
            self.step(Input::Read { requests, consistency: ReadConsistency::Linearizable });
        }
    }
}
