//! Lets the followers learn what is committed before the target of a transfer campaigns.
//!
//! A command that a follower forwards while the term ends gets no response. The follower refuses it, so that a retry is
//! safe, if no entry after its commit index at that time has the same bytes. Otherwise the outcome is unknown, and
//! clients often send equal commands. The log does not grow during a transfer. So once a follower has confirmed that all
//! of it is committed, the follower has a response to each earlier command, and can refuse each later one.

use raft_core::{
    AppendOutcome, Body, Event, FollowerProposals, LogIndex, Message, Node, NodeId, RoleKind,
    Round, Timestamp,
};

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

/// What the driver does for a transfer.
#[derive(Debug)]
pub(super) enum Next {
    /// Send the request to campaign.
    Send(Box<Message>),
    /// Begin the round that informs the followers.
    BeginRound,
}

impl Handover {
    /// Then no forwarded command may wait for a batch: it needs its response before the term ends.
    pub(super) const fn is_in_progress(&self) -> bool {
        self.transfer.is_some()
    }

    /// When a request that waits is sent in any case.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.transfer.as_ref().filter(|it| it.request.is_some()).map(|it| it.deadline)
    }

    pub(super) fn on_event(&mut self, event: &Event, core: &Node, now: Timestamp) {
        if matches!(event, Event::TransferStarted { .. }) {
            let rounds = core.config().heartbeat_interval.saturating_mul(HEARTBEATS_MAX);
            let deadline = now.after(rounds.min(core.election_timeout_min() / 2));
            let forwards = core.config().follower_proposals == FollowerProposals::Forward
                && !core.config().is_witness();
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

    /// Ends a cycle. The request to campaign waits for the followers that keep up, if it `may_wait`.
    pub(super) fn next(&mut self, core: &Node, now: Timestamp, may_wait: bool) -> Option<Next> {
        self.observe(core);
        let transfer = self.transfer.as_mut().filter(|it| it.request.is_some())?;
        let mut awaited = core.status().progress;
        awaited
            .retain(|node, it| it.is_caught_up && !it.is_removed && !self.informed.contains(node));
        if awaited.is_empty() || transfer.deadline <= now || !may_wait {
            return transfer.request.take().map(Box::new).map(Next::Send);
        }
        let (last, _) = self.committed?;
        let begins = !transfer.has_begun_round && awaited.values().all(|it| it.match_index == last);
        transfer.has_begun_round |= begins;
        begins.then_some(Next::BeginRound)
    }
}
