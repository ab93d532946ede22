//! How a leader repairs a member that asks for it. specification/Repair.tla has the rules.
//!
//! Each step is one change of the membership or of its record, so the next leader continues a repair:
//!
//! 1. For damaged data the record says `agreed`. The member then sets that data aside, and asks again with an empty disk.
//! 2. The record says `begun`, with the former role.
//! 3. The successor replaces its predecessor, as a learner.
//! 4. Once it has caught up, it gets its vote back, and the record says `done`.
//! 5. After the probation the repair leaves the record.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::ports::Transport;
use raft_core::{
    Incarnation, LogIndex, MembershipChange, MembershipRefusal, Message, Node, NodeId,
    ProgressStatus, PromoteWhen, Refusal, RoleKind, SnapshotStage, Term, Timestamp,
};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::introduction::Introduction;
use super::own::Own;
use super::repair_request::Request;
use crate::error::ChangeMembershipError;
use crate::history::repair::{FormerRole, IN_A_ROW_MAX, Repair, RepairObstacle, Stage};
use crate::mailbox::QueuedMembershipChange;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::life";

/// A predecessor is silent after so many election timeouts without a message to this leader.
const SILENT_TIMEOUTS: u32 = 10;
/// A repair stalls after so many election timeouts without progress.
const STALL_TIMEOUTS: u32 = 100;
/// A successor may advance for ever without catching up. No turn is longer.
const TURN_MAX: Duration = Duration::from_secs(600);
/// A repair that takes longer is reported: its snapshot may fail again and again, or the load may outrun it.
const EXPECTED_MAX: Duration = Duration::from_secs(3600);
/// More repairs would leave the record no room for agreements.
const RECORDED_MAX: usize = 8;

type Outcome = oneshot::Receiver<Result<LogIndex, ChangeMembershipError>>;

/// What a node with self-repair knows about the repairs of the others.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    probation: Duration,
    /// By the node and its incarnation.
    requests: BTreeMap<(NodeId, Incarnation), Asked>,
    /// The term that this node leads, and since when.
    leading: Option<(Term, Timestamp)>,
    /// The last message from the pinned incarnation of each member.
    heard_at: BTreeMap<NodeId, Timestamp>,
    /// The committed repairs. Followers keep their times too, so that elections prolong no turn and no probation.
    recorded: BTreeMap<NodeId, Watched>,
    /// The version that they are from.
    version: LogIndex,
    /// The change that is being made, and the member that it is for.
    pending: Option<(NodeId, Outcome)>,
    /// Why the last change for a member was refused, and when.
    refusals: BTreeMap<NodeId, (String, Timestamp)>,
    next_look: Timestamp,
    pub(super) blocked: BTreeMap<NodeId, RepairObstacle>,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    request: Request,
    is_witness: bool,
    first_at: Timestamp,
    last_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct Watched {
    repair: Repair,
    since: Timestamp,
    advanced_at: Timestamp,
    match_index: LogIndex,
}

/// What a leader does for one member.
enum Step {
    /// Replaces or removes its repair in the record.
    Record(Option<Repair>),
    Change(MembershipChange),
}

/// What a leader decides from.
struct View<'a> {
    own: &'a Own,
    progress: BTreeMap<NodeId, ProgressStatus>,
    commit: LogIndex,
    now: Timestamp,
    timeout: Duration,
    leads_since: Timestamp,
}

impl Repairs {
    pub(super) fn new(probation: Duration) -> Self {
        Self { probation, ..Self::default() }
    }

    pub(super) fn on_message(&mut self, message: &Message, own: &Own, now: Timestamp) {
        if own.in_force.1.incarnation(message.from) == Some(message.from_incarnation) {
            self.heard_at.insert(message.from, now);
        }
    }

    /// The transport has authenticated the sender. Only a member that is pinned under another incarnation needs a repair.
    pub(super) fn on_introduction(&mut self, peer: &Introduction, own: &Own, now: Timestamp) {
        let (sender, request) = (&peer.sender, peer.repair.request);
        let is_successor = sender.cluster == own.description.cluster
            && own.in_force.1.incarnation(sender.node).is_some_and(|it| it != sender.incarnation);
        let (Some(request), true) = (request, is_successor) else { return };
        // A process that keeps restarting has a new incarnation each time.
        if self.requests.len() < 2 * raft_core::MEMBERS_MAX {
            let new = Asked { request, is_witness: sender.is_witness, first_at: now, last_at: now };
            self.requests.entry((sender.node, sender.incarnation)).or_insert(new).last_at = now;
        }
    }

    /// Returns the change that this node makes now, if it leads.
    pub(super) fn on_cycle(
        &mut self,
        own: &Own,
        core: &Node,
        transport: &dyn Transport,
        now: Timestamp,
    ) -> Option<QueuedMembershipChange> {
        // The next step follows at once, before a change of an operator that it would undo.
        if !self.follow_record(own, now) && now < self.next_look {
            return None;
        }
        self.next_look = now.after(core.config().heartbeat_interval);
        let timeout = core.election_timeout_min();
        let age_max = timeout.saturating_mul(3).saturating_add(transport.redial_time() * 2);
        self.requests.retain(|&(node, incarnation), asked| {
            now.since(asked.last_at) <= age_max
                && own.in_force.1.incarnation(node).is_some_and(|it| it != incarnation)
        });
        self.refusals.retain(|_, (_, at)| now.since(*at) <= age_max);
        self.heard_at.retain(|&node, _| own.in_force.1.contains(node));
        self.take_outcome(now);
        // A witness that leads has no state to send. So the leader itself is the full voter that responds.
        let leads = core.role() == RoleKind::Leader
            && !own.description.is_witness
            && own.description.is_bound;
        let term = leads.then(|| core.term());
        self.leading =
            term.map(|term| self.leading.filter(|it| it.0 == term).unwrap_or((term, now)));
        let has_work = !self.requests.is_empty() || !self.recorded.is_empty();
        let Some((term, leads_since)) = self.leading.filter(|_| has_work) else {
            self.blocked.clear();
            return None;
        };
        if core.term_at(core.commit_index()) != Some(term) || own.in_force.0 > core.commit_index() {
            return None;
        }
        let (progress, commit) = (core.status().progress, core.commit_index());
        let view = View { own, progress, commit, now, timeout, leads_since };
        let (node, step) = self.decide(&view).filter(|_| self.pending.is_none())?;
        self.queue(node, step, &view)
    }

    /// Returns whether another membership is committed.
    fn follow_record(&mut self, own: &Own, now: Timestamp) -> bool {
        let Some((version, committed)) = own.committed.as_ref().filter(|it| it.0 != self.version)
        else {
            return false;
        };
        let before = std::mem::take(&mut self.recorded);
        self.version = *version;
        for (node, repair) in Repair::all_in(committed) {
            let new = Watched { repair, since: now, advanced_at: now, match_index: LogIndex::ZERO };
            let kept = before.get(&node).filter(|it| it.repair == repair);
            if kept.is_none() {
                // Earlier askers may be gone. One that is not asks again.
                self.requests
                    .retain(|&(of, incarnation), _| of != node || incarnation == repair.asker);
            }
            self.recorded.insert(node, kept.copied().unwrap_or(new));
        }
        true
    }

    fn take_outcome(&mut self, now: Timestamp) {
        let Some((node, outcome)) = &mut self.pending else { return };
        match outcome.try_recv() {
            Err(TryRecvError::Empty) => return,
            Ok(Err(error)) if lasts(&error) => {
                _ = self.refusals.insert(*node, (error.to_string(), now))
            }
            Ok(Ok(_)) => _ = self.refusals.remove(node),
            Ok(Err(_)) | Err(TryRecvError::Closed) => {}
        }
        self.pending = None;
    }

    /// Finds the next step, and the members that are blocked.
    fn decide(&mut self, view: &View<'_>) -> Option<(NodeId, Step)> {
        for (&node, watched) in &mut self.recorded {
            watched.follow(node, self.heard_at.get(&node).copied(), view);
        }
        let mut blocked = BTreeMap::new();
        let mut steps = Vec::new();
        for (&node, watched) in &self.recorded {
            steps.extend(self.continuation(node, watched, view).map(|step| (node, step)));
            let is_slow = !watched.advances(view) || view.now.since(watched.since) > EXPECTED_MAX;
            if self.is_open(node, watched, view) && is_slow {
                blocked.insert(node, RepairObstacle::Stalled);
            }
        }
        let refusals = self.refusals.iter();
        blocked.extend(refusals.map(|(&node, it)| (node, RepairObstacle::Refused(it.0.clone()))));
        for (&(node, asker), asked) in &self.requests {
            match self.beginning((node, asker), asked, view) {
                Ok(repair) => steps.extend(repair.map(|it| (node, Step::Record(Some(it))))),
                Err(obstacle) => _ = blocked.insert(node, obstacle),
            }
        }
        self.blocked = blocked;
        // A change that is refused must not hold up the other members.
        let may_repeat = |node: &NodeId| {
            self.refusals.get(node).is_none_or(|it| view.now.since(it.1) >= view.timeout)
        };
        steps.retain(|(node, _)| may_repeat(node));
        steps.into_iter().min_by_key(|(node, _)| self.refusals.contains_key(node))
    }

    /// The repair that a request begins now. `None` while it has to wait.
    fn beginning(
        &self,
        (node, asker): (NodeId, Incarnation),
        asked: &Asked,
        view: &View<'_>,
    ) -> Result<Option<Repair>, RepairObstacle> {
        let (members, stage) = (&view.own.in_force.1, asked.request.stage());
        let last = self.recorded.get(&node);
        let Some(predecessor) = members.incarnation(node) else { return Ok(None) };
        let has_responded = |after: Timestamp| {
            node == view.own.description.node
                || self.heard_at.get(&node).is_some_and(|&at| at > after)
        };
        // Messages of a process that has ended may still arrive for a moment.
        if has_responded(asked.first_at.after(view.silence())) && !self.is_silent(node, view) {
            return Err(RepairObstacle::PredecessorResponds);
        }
        if last.is_some_and(|it| it.repair.asker == asker) {
            return Ok(None);
        }
        match asked.request {
            // That data may be the last copy of its history.
            Request::SetAside(history) if Some(history) != view.own.id() => {
                return Err(RepairObstacle::OtherHistory);
            }
            Request::Admission if asked.is_witness != members.is_witness(node) => {
                return Err(RepairObstacle::OtherKind);
            }
            Request::SetAside(_) | Request::Admission => {}
        }
        let count = last.map_or(1, |it| it.repair.next_count(stage));
        if count > IN_A_ROW_MAX {
            return Err(RepairObstacle::KeepsFailing);
        }
        // Of two empty processes with one id, the first has the time to be admitted and to respond.
        let is_taken = last.is_some_and(|it| {
            it.repair.stage == Stage::Begun
                && view.now.since(it.since) < view.silence().saturating_mul(2)
        });
        let role = former_role(node, last.map(|it| it.repair), view);
        let begins = self.is_silent(node, view) && !is_taken && self.is_turn_of(node, view);
        Ok(begins.then_some(Repair { stage, predecessor, asker, role, count }))
    }

    /// The next step of a recorded repair, if it is due.
    fn continuation(&self, node: NodeId, watched: &Watched, view: &View<'_>) -> Option<Step> {
        let (repair, members) = (watched.repair, &view.own.in_force.1);
        if !self.is_open(node, watched, view) {
            // A member that is down proves nothing, and one that keeps failing must stay in the record.
            let has_passed =
                view.now.since(watched.since) >= self.probation && self.responds(node, view);
            return has_passed.then_some(Step::Record(None));
        }
        if repair.stage == Stage::Agreed {
            return None;
        }
        if members.incarnation(node) == Some(repair.predecessor) {
            let role = former_role(node, Some(repair), view);
            if role != repair.role {
                // An operator has changed it meanwhile.
                return Some(Step::Record(Some(Repair { role, ..repair })));
            }
            let is_due = self.requests.contains_key(&(node, repair.asker))
                && self.is_silent(node, view)
                && self.is_turn_of(node, view);
            return is_due.then_some(Step::Change(MembershipChange::Replace {
                node,
                incarnation: repair.asker,
            }));
        }
        let has_caught_up = view.progress.get(&node).is_some_and(|it| it.is_caught_up);
        if members.is_voter(node) || has_caught_up && repair.role == FormerRole::Learner {
            return Some(Step::Record(Some(Repair { stage: Stage::Done, ..repair })));
        }
        has_caught_up
            .then_some(Step::Change(MembershipChange::Promote { node, when: PromoteWhen::Now }))
    }

    /// Whether a repair has not ended. It has if the predecessor is back before it was replaced.
    fn is_open(&self, node: NodeId, watched: &Watched, view: &View<'_>) -> bool {
        let is_back = view.own.in_force.1.incarnation(node) == Some(watched.repair.predecessor)
            && self.responds(node, view);
        watched.repair.stage != Stage::Done && !is_back
    }

    /// Whether no other member is being repaired. A repair that has lost its turn still ends if it can.
    fn is_turn_of(&self, node: NodeId, view: &View<'_>) -> bool {
        let has_turn = |(&of, it): (&NodeId, &Watched)| {
            let is_in_time = it.advances(view) && view.now.since(it.since) < TURN_MAX;
            (self.is_open(of, it, view) && is_in_time).then_some((it.since, of))
        };
        self.recorded.iter().filter_map(has_turn).min().is_none_or(|(_, of)| of == node)
    }

    fn responds(&self, node: NodeId, view: &View<'_>) -> bool {
        node == view.own.description.node
            || self.heard_at.get(&node).is_some_and(|&at| view.now.since(at) < view.silence())
    }

    /// Followers exchange no messages, so a new leader has to listen first.
    fn is_silent(&self, node: NodeId, view: &View<'_>) -> bool {
        !self.responds(node, view) && view.now.since(view.leads_since) >= view.silence()
    }

    fn queue(
        &mut self,
        node: NodeId,
        step: Step,
        view: &View<'_>,
    ) -> Option<QueuedMembershipChange> {
        let (version, members) = &view.own.in_force;
        let change = match step {
            Step::Change(change) => change,
            Step::Record(repair) => {
                let others = self.recorded.iter().filter(|it| *it.0 != node);
                let mut repairs = BTreeMap::from_iter(others.map(|(&of, it)| (of, it.repair)));
                repairs.extend(repair.map(|it| (node, it)));
                let fits = repairs.len() <= RECORDED_MAX;
                let Some(record) = Repair::record_with(&repairs, members).ok().filter(|_| fits)
                else {
                    let reason = "too many members have been repaired lately: it has to wait for their probation";
                    self.refusals.insert(node, (reason.to_owned(), view.now));
                    return None;
                };
                if let Some(Repair { stage, asker, count, .. }) = repair {
                    tracing::info!(target: TARGET, member = %node, stage = stage.word(), incarnation = %asker, count, "recording a repair");
                }
                MembershipChange::set_record(&record)
            }
        };
        let (outcome, receiver) = oneshot::channel();
        self.pending = Some((node, receiver));
        Some(QueuedMembershipChange {
            change,
            if_version: Some(*version),
            is_forced: false,
            outcome,
        })
    }
}

impl Watched {
    fn follow(&mut self, node: NodeId, heard_at: Option<Timestamp>, view: &View<'_>) {
        let is_admitted = view.own.in_force.1.incarnation(node) == Some(self.repair.asker);
        let Some(progress) = view.progress.get(&node).filter(|_| is_admitted) else { return };
        // The match index shows neither how a snapshot advances, nor how the state machine restores it.
        let gets_snapshot = progress.snapshot.is_some_and(|it| {
            matches!(it.stage, SnapshotStage::Sending | SnapshotStage::Installing)
        });
        let has_log = progress.match_index >= view.commit;
        // Both remain true if the successor stops.
        let responds = heard_at.is_some_and(|at| view.now.since(at) < view.silence());
        if progress.match_index > self.match_index || responds && (gets_snapshot || has_log) {
            (self.advanced_at, self.match_index) = (view.now, progress.match_index);
        }
    }

    fn advances(&self, view: &View<'_>) -> bool {
        view.now.since(self.advanced_at) < view.timeout.saturating_mul(STALL_TIMEOUTS)
    }
}

impl View<'_> {
    const fn silence(&self) -> Duration {
        self.timeout.saturating_mul(SILENT_TIMEOUTS)
    }
}

/// The role of a member before its repairs. A successor that fails before its promotion must not cost the member its vote.
fn former_role(node: NodeId, last: Option<Repair>, view: &View<'_>) -> FormerRole {
    let members = &view.own.in_force.1;
    let is_owed = last.is_some_and(|it| {
        let is_admitted = members.incarnation(node) == Some(it.asker);
        it.stage != Stage::Done
            && (it.role == FormerRole::OwedVote || it.role == FormerRole::Voter && is_admitted)
    });
    match (members.is_voter(node), is_owed) {
        (true, _) => FormerRole::Voter,
        (false, true) => FormerRole::OwedVote,
        (false, false) => FormerRole::Learner,
    }
}

/// Whether an operator has to know of an error. The others end with another change or an election.
const fn lasts(error: &ChangeMembershipError) -> bool {
    use MembershipRefusal::{ChangeInProgress, Lagging, VersionDiffers};
    if let ChangeMembershipError::Refused(Refusal::Membership(refusal)) = error {
        return !matches!(
            refusal,
            ChangeInProgress { .. } | VersionDiffers { .. } | Lagging { .. }
        );
    }
    matches!(error, ChangeMembershipError::QuorumAtRisk(_))
}
