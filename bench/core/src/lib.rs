//! Three nodes of raft-core in one thread, without disk and network. `core-bench` measures their time, and
//! `make instructions` counts their instructions. This is a crate of its own so that the count builds only raft-core.
#![allow(clippy::unwrap_used, reason = "a benchmark panics on errors")]

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{
    ClusterId, Config, Effect, GroupId, Identity, Incarnation, Input, LogIndex, Membership,
    Message, Node, NodeId, Proposal, Recovered, RequestId, RoleKind, Settings, Timestamp,
};

/// The size of the cluster.
pub const NODES: usize = 3;
const COMMAND_BYTES: usize = 256;

/// A leader and its followers. Messages arrive, and persists complete, in order and in no time.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    messages: VecDeque<Message>,
    effects: Vec<Effect>,
    /// The effects of earlier steps, while further steps add to `effects`.
    executing: Vec<Effect>,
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
            messages: VecDeque::new(),
            effects: Vec::new(),
            executing: Vec::new(),
            applied: vec![LogIndex::ZERO; NODES],
            now: Timestamp(0),
            command: Bytes::from(vec![7; COMMAND_BYTES]),
            proposed: 0,
        };
        cluster.settle(Input::Campaign);
        assert_eq!(cluster.nodes[0].role(), RoleKind::Leader);
        cluster
    }

    /// Proposes `batch` commands in one step, and runs until the leader has applied them.
    pub fn commit(&mut self, batch: u64) {
        let ids = self.proposed..self.proposed + batch;
        self.proposed = ids.end;
        let proposals = ids.map(|id| Proposal { id: RequestId(id), command: self.command.clone() });
        let last = self.applied[0] + batch;
        self.settle(Input::Propose(proposals.collect()));
        assert_eq!(self.applied[0], last);
    }

    /// Passes an input to the first node, and delivers messages until there are none.
    fn settle(&mut self, input: Input) {
        self.nodes[0].step(self.now, input, &mut self.effects);
        self.execute_effects(0);
        while let Some(message) = self.messages.pop_front() {
            let to = usize::try_from(message.to.get()).unwrap() - 1;
            self.nodes[to].step(self.now, Input::Message(message), &mut self.effects);
            self.execute_effects(to);
        }
    }

    /// As in the benchmark of raft-rs, messages wait in a queue, and persists and applies are reported at once.
    fn execute_effects(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        while !self.effects.is_empty() {
            std::mem::swap(&mut self.effects, &mut self.executing);
            for effect in self.executing.drain(..) {
                match effect {
                    Effect::Persist(persist) => {
                        node.step(self.now, Input::Persisted(persist.id), &mut self.effects);
                    }
                    Effect::Send(message) | Effect::SendUrgent(message) => {
                        self.messages.push_back(message);
                    }
                    Effect::Apply(batch) => {
                        let last = batch.entries().last().unwrap().index();
                        self.applied[at] = last;
                        node.step(self.now, Input::Applied(last), &mut self.effects);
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
