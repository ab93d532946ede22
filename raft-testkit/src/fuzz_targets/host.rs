//! The host of a node that receives anything from its peers.
//!
//! The host keeps its contract: only what the peers send is wrong. It checks what a node may not do
//! whatever it receives. The store checks the log, the term and the vote.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft_core::ports::LogStore;
use raft_core::{
    AppendOutcome, ApplyFailure, Body, ClusterId, CommittedEntry, Config, Effect, EntriesFetched,
    FetchEntries, FollowerProposals, FollowerReads, GroupId, HardState, Identity, Incarnation,
    Input, LeaseSettings, LogId, LogIndex, Membership, Message, Node, NodeId, Persist, ProposeId,
    ReadIndexId, RequestId, Response, SendOutcome, Settings, SnapshotSent, SnapshotTaken,
    Timestamp,
};
use raft_storage::MemLogStore;

use super::choices::Choices;
use crate::sim_node::ApplyWork;

pub(super) const IDENTITY: Identity = Identity {
    cluster: ClusterId(1),
    group: GroupId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};
/// The voters of the first configuration: the node, and its peers.
pub(super) const MEMBERS: u64 = 3;

/// Ids that the node has drawn at random and sent, so that a response can carry them.
#[derive(Clone, Copy, Default)]
pub(super) struct SentIds {
    pub(super) read_index: Option<ReadIndexId>,
    pub(super) propose: Option<ProposeId>,
}

/// A node with a log in memory, and a state machine that survives a crash.
pub(super) struct Host {
    pub(super) node: Node,
    pub(super) now: Timestamp,
    pub(super) sent: SentIds,
    config: Config,
    store: MemLogStore,
    /// Not durable yet.
    persists: VecDeque<Persist>,
    fetches: VecDeque<FetchEntries>,
    work: VecDeque<ApplyWork>,
    captures: usize,
    transfers: VecDeque<SnapshotSent>,
    applied: LogId,
    /// Requests without a response.
    pending: BTreeSet<RequestId>,
    requests: u64,
}

impl Host {
    pub(super) fn new(choices: &mut Choices<'_>) -> Self {
        let config = Config::new(IDENTITY, 1, settings(choices)).expect("valid settings");
        let mut store = MemLogStore::new();
        let membership = Membership::of_voters((1..=MEMBERS).map(NodeId));
        store.persist(&[Persist::bootstrap(membership)]).expect("a new store is bootstrapped");
        let now = Timestamp(0);
        let recovered = store.recover().expect("a store in memory");
        Self {
            node: Node::new(config.clone(), recovered, now).expect("a new log"),
            now,
            sent: SentIds::default(),
            config,
            store,
            persists: VecDeque::new(),
            fetches: VecDeque::new(),
            work: VecDeque::new(),
            captures: 0,
            transfers: VecDeque::new(),
            applied: LogId::ORIGIN,
            pending: BTreeSet::new(),
            requests: 0,
        }
    }

    /// The id of the next request, which ends exactly once.
    pub(super) fn request(&mut self) -> RequestId {
        self.requests += 1;
        self.pending.insert(RequestId(self.requests));
        RequestId(self.requests)
    }

    /// Passes an input to the node and executes its effects.
    pub(super) fn step(&mut self, input: Input) {
        let (term, commit) = (self.node.term(), self.node.commit_index());
        let mut effects = Vec::new();
        self.node.step(self.now, input, &mut effects);
        assert!(self.node.term() >= term, "the term fell from {term} to {}", self.node.term());
        let found = self.node.commit_index();
        assert!(found >= commit, "the commit index fell from {commit} to {found}");
        let halts = effects.iter().any(|effect| matches!(effect, Effect::Halt(_)));
        for effect in effects {
            self.execute(effect);
        }
        if halts {
            self.persist(usize::MAX);
            self.store.mark_fixed().expect("a node that halts marks its log");
            self.restart();
        }
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Persist(change) => self.persists.push_back(change),
            Effect::Send(message) | Effect::SendUrgent(message) => self.send(&message),
            Effect::FetchEntries(fetch) => self.fetches.push_back(fetch),
            Effect::Apply(batch) => self.work.push_back(ApplyWork::Apply(batch)),
            Effect::RestoreSnapshot(last) => self.work.push_back(ApplyWork::Restore(last)),
            Effect::Compact(up_to) => {
                self.store.compact(up_to).expect("only entries of the log are compacted");
            }
            Effect::TakeSnapshot => self.captures += 1,
            Effect::SendSnapshot(message) => {
                let Body::InstallSnapshot(install) = message.body() else {
                    panic!("a snapshot is sent with {:?}", message.body())
                };
                let (to, last) = (message.to, install.last);
                let outcome = SendOutcome::Delivered;
                self.transfers.push_back(SnapshotSent { to, last, outcome });
            }
            Effect::Respond(Response { id, .. }) => self.complete(id),
            Effect::Event(_) | Effect::Halt(_) => {}
        }
    }

    fn complete(&mut self, id: RequestId) {
        assert!(self.pending.remove(&id), "request {id} ended twice");
    }

    /// Checks that what the message depends on is durable.
    fn send(&mut self, message: &Message) {
        let (term, durable) = (message.term(), self.store.hard_state());
        let is_vote_for = |node| {
            let HardState { term: durable_term, voted_for, .. } = durable;
            durable_term > term || durable_term == term && voted_for == Some(node)
        };
        match message.body() {
            Body::RequestVote(_) => {
                assert!(is_vote_for(IDENTITY.node), "the local vote is durable")
            }
            Body::RequestVoteResponse(response) if response.granted => {
                assert!(is_vote_for(message.to), "a granted vote is durable");
            }
            Body::AppendEntriesResponse(response) => {
                if let AppendOutcome::Matched { match_index } = response.outcome {
                    let last = self.store.last().index;
                    assert!(
                        match_index <= last,
                        "{match_index} is acknowledged, durable is {last}"
                    );
                }
            }
            Body::ReadIndex(request) => self.sent.read_index = Some(request.id),
            Body::Propose(propose) => self.sent.propose = Some(propose.id),
            Body::RequestVoteResponse(_)
            | Body::PreVote(_)
            | Body::PreVoteResponse(_)
            | Body::AppendEntries(_)
            | Body::TimeoutNow(_)
            | Body::TimeoutNowResponse(_)
            | Body::ReadIndexResponse(_)
            | Body::InstallSnapshot(_)
            | Body::ProposeResponse(_) => {}
        }
    }

    /// Makes the first changes durable. Returns the last one.
    fn persist(&mut self, count: usize) -> Option<Persist> {
        let count = count.min(self.persists.len());
        let changes: Vec<_> = self.persists.drain(..count).collect();
        self.store.persist(&changes).expect("a node changes its log by the rules of the store");
        changes.into_iter().last()
    }

    /// Makes the first changes durable and reports that.
    pub(super) fn complete_persists(&mut self, count: usize) {
        if let Some(last) = self.persist(count) {
            self.step(Input::Persisted(last.id));
        }
    }

    pub(super) fn complete_fetch(&mut self) {
        let Some(FetchEntries { id, from, last, bytes_max }) = self.fetches.pop_front() else {
            return;
        };
        let entries = self.store.reader().read(from, last, bytes_max).expect("a store in memory");
        self.step(Input::EntriesFetched(EntriesFetched { id, from, entries }));
    }

    /// Applies the oldest batch, or restores the state machine.
    pub(super) fn apply(&mut self) {
        match self.work.pop_front() {
            Some(ApplyWork::Apply(batch)) => {
                for CommittedEntry { entry, request } in batch.iter() {
                    assert_eq!(entry.index(), self.applied.index.next(), "applied in order");
                    assert!(entry.term() >= self.applied.term, "the terms of entries do not fall");
                    self.applied = entry.id;
                    if let Some(id) = request {
                        self.complete(id);
                    }
                }
            }
            Some(ApplyWork::Restore(last)) => {
                assert!(last.index > self.applied.index, "a snapshot advances the state machine");
                self.applied = last;
            }
            None => return,
        }
        self.step(Input::Applied(self.applied.index));
    }

    /// The state machine fails at the next command.
    pub(super) fn fail_to_apply(&mut self) {
        if let Some(ApplyWork::Apply(_)) = self.work.front() {
            self.work.clear();
            let (index, reason) = (self.applied.index.next(), "disk full".to_owned());
            self.step(Input::ApplyFailed(ApplyFailure { index, reason }));
        }
    }

    /// The state machine survives a crash, so that what is applied is durably applied.
    pub(super) fn report_durably_applied(&mut self) {
        self.step(Input::DurablyApplied(self.applied.index));
    }

    pub(super) fn take_snapshot(&mut self) {
        let last = self.applied;
        if last.index > LogIndex::ZERO {
            self.step(Input::SnapshotTaken(SnapshotTaken::Durable { last }));
        } else if self.captures > 0 {
            self.step(Input::SnapshotTaken(SnapshotTaken::Failed));
        }
        self.captures = self.captures.saturating_sub(1);
    }

    pub(super) fn end_transfer(&mut self, outcome: SendOutcome) {
        if let Some(sent) = self.transfers.pop_front() {
            self.step(Input::SnapshotSent(SnapshotSent { outcome, ..sent }));
        }
    }

    /// Crashes after the first changes became durable, and starts again.
    pub(super) fn crash(&mut self, durable: usize) {
        self.persist(durable);
        self.restart();
    }

    fn restart(&mut self) {
        self.persists.clear();
        self.fetches.clear();
        self.work.clear();
        self.transfers.clear();
        self.pending.clear();
        self.captures = 0;
        let recovered = self.store.recover().expect("a store in memory");
        if recovered.base.index > self.applied.index {
            // The log was reset to a snapshot that the host holds.
            self.applied = recovered.base;
        }
        let node = Node::new(self.config.clone(), recovered, self.now);
        self.node = node.expect("a node starts with the log that it wrote");
        self.step(Input::Applied(self.applied.index));
    }
}

/// Settings with small limits, so that they are reached.
fn settings(choices: &mut Choices<'_>) -> Settings {
    let mut settings = Settings::default();
    // One forged vote then elects the node.
    settings.first_election = raft_core::FirstElection::Majority;
    settings.pre_vote = choices.is_true();
    settings.check_quorum = choices.is_true();
    if settings.check_quorum && choices.is_true() {
        settings.lease = Some(LeaseSettings { clock_drift_max: Duration::from_millis(10) });
    }
    if choices.is_true() {
        settings.follower_reads = FollowerReads::ReadIndex;
        settings.follower_proposals = FollowerProposals::Forward;
    }
    settings.awaits_outcomes = settings.pre_vote;
    settings.read_requests_confirm = settings.check_quorum;
    settings.thrifty_round_timeout = settings.check_quorum.then_some(Duration::from_millis(3));
    settings.compaction.kept_entries_max = 4;
    settings.limits.append_entries_max = 4;
    settings.limits.inflight_appends_max = 4;
    settings.limits.tail_bytes_max = 300;
    settings
}
