//! A follower whose committed entries contradict the log of its leader: a majority has lost them.

use std::time::Duration;

use raft_core::{
    AppendEntries, Body, ClusterId, Config, Effect, Entry, FollowerReads, GroupId, HardState,
    Identity, Incarnation, Input, LogId, LogIndex, LogSlice, Membership, Message, Node, NodeId,
    Outcome, PreVoteResponse, ReadConsistency, ReadIndexId, ReadIndexResponse, Recovered, Refusal,
    RequestId, RequestVoteResponse, RoleKind, Round, Rpc, Settings, Term, TermRuns, Timestamp,
};

const IDENTITY: Identity = Identity {
    cluster: ClusterId(1),
    group: GroupId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};

const fn id(term: u64, index: u64) -> LogId {
    LogId::new(Term(term), LogIndex(index))
}

/// Node 1 of three, which has applied three entries of term 1.
struct Follower {
    node: Node,
    now: Timestamp,
}

impl Follower {
    fn new() -> Self {
        let mut terms = TermRuns::default();
        (1..=3).for_each(|index| terms.push(id(1, index)).expect("continues"));
        let recovered = Recovered {
            hard_state: HardState { term: Term(1), voted_for: None, commit: LogIndex(3) },
            terms,
            memberships: vec![(LogIndex::ZERO, Membership::of_voters([1, 2, 3].map(NodeId)))],
            ..Recovered::default()
        };
        let mut settings = Settings::default();
        settings.follower_reads = FollowerReads::ReadIndex;
        let config = Config::new(IDENTITY, 1, settings).expect("valid settings");
        let now = Timestamp(0);
        let mut follower =
            Self { node: Node::new(config, recovered, now).expect("a good log"), now };
        follower.step(Input::Applied(LogIndex(3)));
        follower
    }

    /// Every persist is durable at once.
    fn step(&mut self, input: Input) -> Vec<Effect> {
        let (mut inputs, mut all) = (vec![input], Vec::new());
        while let Some(input) = inputs.pop() {
            let mut effects = Vec::new();
            self.node.step(self.now, input, &mut effects);
            inputs.extend(effects.iter().filter_map(|effect| {
                let Effect::Persist(persist) = effect else { return None };
                Some(Input::Persisted(persist.id))
            }));
            all.extend(effects);
        }
        all
    }

    fn receive(&mut self, from: u64, term: u64, body: Body) -> Vec<Effect> {
        self.step(Input::Message(Message {
            cluster: IDENTITY.cluster,
            group: IDENTITY.group,
            from: NodeId(from),
            from_incarnation: Incarnation(1),
            to: IDENTITY.node,
            to_incarnation: None,
            rpc: Rpc::new(Term(term), body).expect("a consistent message"),
        }))
    }

    fn append(&mut self, from: u64, term: u64, prev: LogId, entries: Vec<Entry>) {
        let slice = LogSlice::new(prev, entries.into()).expect("contiguous");
        let append = AppendEntries { slice, commit: prev.index, round: Round(1) };
        self.receive(from, term, Body::AppendEntries(append));
    }

    /// Begins a read; returns the id of the request to the leader, or the refusal.
    fn read(&mut self, consistency: ReadConsistency) -> Result<ReadIndexId, Outcome> {
        let effects = self.step(Input::Read { requests: vec![RequestId(1)], consistency });
        let request = effects.iter().find_map(|effect| {
            let Effect::Send(message) = effect else { return None };
            let Body::ReadIndex(request) = message.body() else { return None };
            Some(request.id)
        });
        request.ok_or_else(|| outcome(&effects).expect("a read without a request is refused"))
    }
}

fn outcome(effects: &[Effect]) -> Option<Outcome> {
    effects.iter().find_map(|effect| {
        let Effect::Respond(response) = effect else { return None };
        Some(response.outcome)
    })
}

/// The leader of the term has a log of its own after entry 1. The state here contains writes that are not
/// in it.
#[test]
fn follower_does_not_read_at_an_index_where_its_log_is_not_that_of_the_leader() {
    let mut follower = Follower::new();
    follower.append(2, 2, id(1, 1), vec![]);
    let request = follower.read(ReadConsistency::Linearizable).expect("a request");
    let response = ReadIndexResponse { id: request, read_index: Some(LogIndex(2)) };
    let effects = follower.receive(2, 2, Body::ReadIndexResponse(response));
    let refused = Outcome::Refused(Refusal::NotLeader { leader: NodeId(2) });
    assert_eq!(outcome(&effects), Some(refused));
}

#[test]
fn follower_that_refuses_the_log_of_its_leader_serves_no_reads_until_a_leader_agrees_with_it() {
    let mut follower = Follower::new();
    follower.append(2, 2, id(1, 1), vec![Entry::empty(id(2, 2))]);
    let found = follower.node.contradiction().expect("entry 2 is committed here");
    assert_eq!((found.leader, found.term, found.commit_index), (NodeId(2), Term(2), LogIndex(3)));
    let explained = follower.node.explain(follower.now).to_string();
    assert!(
        explained.contains("the log of node 2, which leads term 2, contradicts"),
        "{explained}"
    );
    let refused = Err(Outcome::Refused(Refusal::NotLeader { leader: NodeId(2) }));
    assert_eq!(follower.read(ReadConsistency::Linearizable), refused);
    let local = ReadConsistency::Local { staleness_max: Duration::MAX };
    let too_stale = Err(Outcome::Refused(Refusal::TooStale { staleness: None }));
    assert_eq!(follower.read(local), too_stale);

    // Where the logs agree there is no contradiction, but it remains.
    follower.append(2, 2, id(1, 1), vec![]);
    assert!(follower.node.contradiction().is_some());
    follower.append(3, 3, id(1, 3), vec![Entry::empty(id(3, 4))]);
    assert_eq!(follower.node.contradiction(), None);
    assert!(follower.read(ReadConsistency::Linearizable).is_ok());
}

/// The other nodes follow its log now.
#[test]
fn contradiction_ends_when_the_node_is_elected() {
    let mut follower = Follower::new();
    follower.append(2, 2, id(1, 1), vec![Entry::empty(id(2, 2))]);
    assert!(follower.node.contradiction().is_some());
    follower.step(Input::Campaign);
    let response = PreVoteResponse { campaign_term: Term(3), granted: true };
    let vote = Body::RequestVoteResponse(RequestVoteResponse { granted: true });
    // Its log pins no founder, so it needs every vote.
    for (term, body) in [(2, Body::PreVoteResponse(response)), (3, vote)] {
        for voter in [2, 3] {
            follower.receive(voter, term, body.clone());
        }
    }
    assert_eq!(follower.node.status().role, RoleKind::Leader);
    assert_eq!(follower.node.contradiction(), None);
}
