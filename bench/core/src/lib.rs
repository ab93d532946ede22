//! Three nodes of raft-core in one thread, without disk and network. `core-bench` measures their time, and
//! `make instructions` counts their instructions. This is a crate of its own so that the count builds only raft-core.
#![allow(clippy::unwrap_used, reason = "a benchmark panics on errors")]

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{
    ClusterId, Config, Effect, GroupId, Identity, Incarnation, Input, LogIndex, Membership, Node,
    NodeId, Proposal, Recovered, RequestId, RoleKind, Settings, Timestamp,
};

/// The size of the cluster.
pub const NODES: usize = 3;
const COMMAND_BYTES: usize = 256;

/// A leader and its followers. Messages arrive, and persists complete, in order and in no time.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    inputs: VecDeque<(usize, Input)>,
    effects: Vec<Effect>,
    applied: Vec<LogIndex>,
    now: Timestamp,
    command: Bytes,
    proposed: u64,
}

impl Cluster {
    /// A cluster that has elected its first node.
    pub fn elected() -> Self {
        let membership = Membership::of_voters((1..).take(NODES).map(NodeId));
        let nodes = (1..)
            .take(NODES)
            .map(|id| {
                let identity = Identity {
                    cluster: ClusterId(1),
                    group: GroupId(0),
                    node: NodeId(id),
                    incarnation: Incarnation(1),
                };
                let config = Config::new(identity, id, Settings::default()).unwrap();
                let memberships = vec![(LogIndex::ZERO, membership.clone())];
                let recovered = Recovered { memberships, ..Recovered::default() };
                Node::new(config, recovered, Timestamp(0)).unwrap()
            })
            .collect();
        let mut cluster = Self {
            nodes,
            inputs: VecDeque::new(),
            effects: Vec::new(),
            applied: vec![LogIndex::ZERO; NODES],
            now: Timestamp(0),
            command: Bytes::from(vec![7; COMMAND_BYTES]),
            proposed: 0,
        };
        cluster.inputs.push_back((0, Input::Campaign));
        cluster.settle();
        assert_eq!(cluster.nodes[0].role(), RoleKind::Leader);
        cluster
    }

    /// Proposes `batch` commands in one step, and runs until the leader has applied them.
    pub fn commit(&mut self, batch: u64) {
        let ids = self.proposed..self.proposed + batch;
        self.proposed = ids.end;
        let proposals = ids.map(|id| Proposal { id: RequestId(id), command: self.command.clone() });
        let last = self.applied[0] + batch;
        self.inputs.push_back((0, Input::Propose(proposals.collect())));
        self.settle();
        assert_eq!(self.applied[0], last);
    }

    /// Executes effects until there are none.
    fn settle(&mut self) {
        while let Some((at, input)) = self.inputs.pop_front() {
            self.nodes[at].step(self.now, input, &mut self.effects);
            for effect in self.effects.drain(..) {
                match effect {
                    Effect::Persist(persist) => {
                        self.inputs.push_back((at, Input::Persisted(persist.id)));
                    }
                    Effect::Send(message) | Effect::SendUrgent(message) => {
                        let to = usize::try_from(message.to.get()).unwrap() - 1;
                        self.inputs.push_back((to, Input::Message(message)));
                    }
                    Effect::Apply(batch) => {
                        let last = batch.entries().last().unwrap().index();
                        self.applied[at] = last;
                        self.inputs.push_back((at, Input::Applied(last)));
                    }
                    Effect::FetchEntries(fetch) => panic!("nothing is evicted: {fetch:?}"),
                    Effect::Respond(response) => panic!("nothing is refused: {response:?}"),
                    Effect::Halt(reason) => panic!("{reason}"),
                    Effect::Compact(_)
                    | Effect::TakeSnapshot
                    | Effect::SendSnapshot(_)
                    | Effect::RestoreSnapshot(_) => panic!("nothing is durably applied"),
                    Effect::Event(_) => {}
                }
            }
        }
    }
}
