//! Holds a change of the voters back until a quorum of the new voters has responded.
//!
//! A membership is in force as soon as it is in the log. If its voters are no quorum, no leader can take it back.
//! Only responses after the request count: a voter may have failed a moment before. The guard sends pings, which need no
//! tick and wake no group. Responses to heartbeats count too, because a transport may have no host messages.
//!
//! A voter that responds may store nothing, so the leader counts only those that keep up or advance. If the leader gives up its
//! own vote, the others have to elect a successor, so they must also [reach each other](super::voter_links).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use raft_core::ports::{NotSent, Transport};
use raft_core::{
    Body, Budget, Incarnation, LogIndex, Membership, MembershipChange, MembershipRefusal, Message,
    Node, NodeId, Priority, ProgressStatus, Refusal, RoleKind, Round, SnapshotStage, Term,
    Timestamp,
};

use super::voter_links::VoterLinks;
use crate::error::{ChangeMembershipError, QuorumAtRisk};
use crate::mailbox::{
    ForwardId, HostMessage, LeaderRequest, LeaderResponse, QueuedLeaderRequest,
    QueuedMembershipChange, busy,
};

/// The voters have this time to respond, and an election timeout of at most so many heartbeats.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
const HEARTBEATS_MAX: u32 = 10;
/// The pause between two pings to a voter that has not responded.
const PING_INTERVAL: Duration = Duration::from_millis(100);
/// The changes that may wait.
const CHECKS_MAX: usize = 16;

/// The changes that wait for responses.
#[derive(Default)]
pub(super) struct QuorumGuard {
    checks: Vec<Check>,
}

/// A change, and where it goes after its check.
pub(super) enum Held {
    /// To the core of this node.
    Own(QueuedMembershipChange),
    /// To a leader of release 0.1.2 or earlier, which has no guard.
    ForLeader(QueuedLeaderRequest),
}

struct Check {
    /// The id of its pings.
    id: ForwardId,
    change: MembershipChange,
    held: Held,
    term: Term,
    /// At a leader: the last round of heartbeats before the request.
    round: Option<Round>,
    responded: BTreeSet<NodeId>,
    /// At a leader: the entry that each lagging member has yet to store. It counts once it advances.
    lagging: BTreeMap<NodeId, LogIndex>,
    links: VoterLinks,
    next_ping: Timestamp,
    until: Timestamp,
}

impl QuorumGuard {
    /// Begins the check of a change. Returns a change that needs none.
    pub(super) fn hold(
        &mut self,
        id: ForwardId,
        change: MembershipChange,
        held: Held,
        (core, now): (&Node, Timestamp),
    ) -> Option<Held> {
        if voters_after(&change, core).is_none() || is_early_promotion(&change, core) {
            return Some(held);
        }
        if self.checks.len() >= CHECKS_MAX {
            held.refuse(busy(Budget::QueuedChanges).into());
            return None;
        }
        let heartbeats = core.config().heartbeat_interval.saturating_mul(HEARTBEATS_MAX);
        let time = RESPONSE_TIME_MAX.saturating_add(core.election_timeout_min().min(heartbeats));
        // The match index does not show how a snapshot advances.
        let gets_snapshot =
            |it: &ProgressStatus| it.snapshot.is_some_and(|it| it.stage != SnapshotStage::Failed);
        let mut behind = core.status().progress;
        behind.retain(|_, it| it.match_index < core.commit_index() && !gets_snapshot(it));
        self.checks.push(Check {
            lagging: behind.into_iter().map(|(node, it)| (node, it.match_index.next())).collect(),
            links: VoterLinks::new(id),
            id,
            change,
            held,
            term: core.term(),
            round: core.heartbeat_rounds().map(|(begun, _)| begun),
            responded: [core.config().identity().node].into(),
            next_ping: now,
            until: now.after(time),
        });
        None
    }

    /// Notes a response to a heartbeat.
    pub(super) fn on_message(&mut self, message: &Message, core: &Node) {
        for check in &mut self.checks {
            if let Body::AppendEntriesResponse(response) = message.body()
                && message.rpc.term() == check.term
                && check.round.is_some_and(|before| response.round > before)
                && is_admitted(core, message.from, message.from_incarnation)
            {
                check.responded.insert(message.from);
            }
        }
    }

    /// Notes a response to a ping. An earlier release responds that it does not know the request.
    pub(super) fn on_response(
        &mut self,
        (from, id): (NodeId, ForwardId),
        response: &LeaderResponse,
        core: &Node,
    ) {
        if *response == LeaderResponse::Unsupported {
            self.checks.iter_mut().for_each(|check| check.links.on_unsupported(from, id));
        }
        let counts = *response == LeaderResponse::Unsupported
            || matches!(*response, LeaderResponse::Present(it) if is_admitted(core, from, it));
        for check in self.checks.iter_mut().filter(|check| counts && check.id == id) {
            check.responded.insert(from);
        }
    }

    /// Notes the response to a request that another voter has passed on.
    pub(super) fn on_evidence(&mut self, from: NodeId, id: ForwardId) {
        self.checks.iter_mut().for_each(|check| check.links.on_evidence(from, id));
    }

    /// Returns the changes that may be made now, refuses those whose time is over, and sends the pings that are due.
    pub(super) fn release(
        &mut self,
        core: &Node,
        now: Timestamp,
        transport: &dyn Transport,
    ) -> Vec<Held> {
        let mut released = Vec::new();
        for mut check in mem::take(&mut self.checks) {
            if check.held.is_cancelled() {
                continue;
            }
            // The core of a node that does not lead refuses the change.
            let is_deposed = matches!(check.held, Held::Own(_)) && core.role() != RoleKind::Leader;
            match check.risk(core).filter(|_| !is_deposed) {
                None => released.push(check.held),
                Some(risk) if now >= check.until => {
                    check.held.refuse(refusal(&check.change, risk, core));
                }
                Some(_) => {
                    check.ping(core, now, transport);
                    self.checks.push(check);
                }
            }
        }
        released
    }

    /// The node shuts down.
    pub(super) fn refuse_all(&mut self) {
        self.checks.drain(..).for_each(|check| check.held.refuse(ChangeMembershipError::Stopped));
    }

    /// When [`release`](Self::release) has to be called again although nothing happens.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.checks.iter().map(|check| check.next_ping.min(check.until)).min()
    }
}

impl Check {
    /// What is missing for a quorum, under the membership in force now. A node that is no member has no connection yet,
    /// and cannot be asked.
    fn risk(&self, core: &Node) -> Option<QuorumAtRisk> {
        let (voters, current) = (voters_after(&self.change, core)?, core.membership());
        let progress = core.status().progress;
        let stores = |node| {
            let needed = self.lagging.get(&node).zip(progress.get(&node));
            needed.is_none_or(|(&needed, progress)| progress.match_index >= needed)
        };
        let works =
            |&it: &NodeId| !current.contains(it) || self.responded.contains(&it) && stores(it);
        let working = Vec::from_iter(voters.iter().copied().filter(works));
        let (mut checked_by, mut counted) = (core.config().identity().node, working.clone());
        if self.needs_election(core) && working.len() > voters.len() / 2 {
            let campaigns = |it: NodeId| {
                self.priority_after(it, current) != Priority::NEVER && !current.is_witness(it)
            };
            // The core refuses a membership in which nobody would campaign.
            let has_candidate = voters.iter().copied().any(campaigns);
            let candidates = working.iter().filter(|&&it| !has_candidate || campaigns(it));
            let circles = candidates.map(|&it| (it, self.links.circle(it, &working, current)));
            (checked_by, counted) =
                circles.max_by_key(|it| it.1.len()).unwrap_or((checked_by, Vec::new()));
        }
        let others = if counted.is_empty() { &working } else { &counted };
        (counted.len() <= voters.len() / 2).then(|| QuorumAtRisk {
            checked_by,
            leaving: current.voters.difference(&voters).copied().collect(),
            voters: voters.len(),
            silent: voters.iter().copied().filter(|it| !others.contains(it)).collect(),
        })
    }

    fn priority_after(&self, node: NodeId, current: &Membership) -> Priority {
        let MembershipChange::Set { nodes, .. } = &self.change else {
            return current.priority(node);
        };
        nodes.get(&node).map_or_else(|| current.priority(node), |it| it.priority)
    }

    /// Whether this node leads, and the change takes its vote.
    fn needs_election(&self, core: &Node) -> bool {
        let own = core.config().identity().node;
        self.round.is_some()
            && voters_after(&self.change, core).is_some_and(|it| !it.contains(&own))
    }

    fn ping(&mut self, core: &Node, now: Timestamp, transport: &dyn Transport) {
        if now < self.next_ping {
            return;
        }
        self.next_ping = now.after(PING_INTERVAL);
        let (id, term, incarnation) = (self.id, self.term, core.config().identity().incarnation);
        let ping = HostMessage::Request { id, term, incarnation, request: LeaderRequest::Ping };
        let mut voters = voters_after(&self.change, core).unwrap_or_default();
        voters.retain(|&it| core.membership().contains(it));
        for voter in &voters - &self.responded {
            let sent = transport.send_to_host(voter, ping.encode());
            // A follower has no other sign of a node of release 0.1.0 than that it is connected.
            if sent == Err(NotSent::Unsupported) && self.round.is_none() {
                self.responded.insert(voter);
            }
        }
        if self.needs_election(core) {
            self.links.probe(&voters, core, transport);
        }
    }
}

impl Held {
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Own(queued) => queued.outcome.is_closed(),
            Self::ForLeader(queued) => queued.outcome.is_closed(),
        }
    }

    fn refuse(self, error: ChangeMembershipError) {
        match self {
            Self::Own(queued) => drop(queued.outcome.send(Err(error))),
            Self::ForLeader(queued) => drop(queued.outcome.send(error.into())),
        }
    }
}

/// The voters after a change, if they are others. The core refuses a change that leaves none.
fn voters_after(change: &MembershipChange, core: &Node) -> Option<BTreeSet<NodeId>> {
    let current = core.membership();
    let mut voters = current.voters.clone();
    match change {
        MembershipChange::Demote { node }
        | MembershipChange::Remove { node }
        | MembershipChange::Replace { node, .. } => voters.retain(|voter| voter != node),
        MembershipChange::Promote { node, .. } => voters.extend(current.learners.get(node)),
        MembershipChange::Set { voters: all, .. } => voters.clone_from(all),
        MembershipChange::AddLearner { .. }
        | MembershipChange::UpdateAddresses { .. }
        | MembershipChange::SetPriority { .. }
        | MembershipChange::UpdateSettings { .. } => {}
    }
    (voters != current.voters && !voters.is_empty()).then_some(voters)
}

/// Whether it promotes a learner that is not known to have caught up. The leader refuses that, or waits for a response.
fn is_early_promotion(change: &MembershipChange, core: &Node) -> bool {
    let MembershipChange::Promote { node, .. } = change else { return false };
    !core.status().progress.get(node).is_some_and(|progress| progress.is_caught_up)
}

fn is_admitted(core: &Node, node: NodeId, incarnation: Incarnation) -> bool {
    core.membership().incarnation(node).is_none_or(|pinned| pinned == incarnation)
}

/// A learner that does not respond lags, as it does an election timeout later.
fn refusal(change: &MembershipChange, risk: QuorumAtRisk, core: &Node) -> ChangeMembershipError {
    if let MembershipChange::Promote { node, .. } = *change
        && risk.silent.contains(&node)
        && let Some(progress) = core.status().progress.get(&node)
    {
        let (match_index, last_index) = (progress.match_index, core.last_log().index);
        let lagging = MembershipRefusal::Lagging { node, match_index, last_index };
        return Refusal::Membership(lagging).into();
    }
    ChangeMembershipError::QuorumAtRisk(risk)
}
