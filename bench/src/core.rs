//! Measures the algorithm alone: committed entries a second of three nodes in one thread, without
//! disk and network. 256-byte commands, proposed in batches of 1, 64 and 256.
//!
//! `core-bench [--rounds N] [--json FILE]`
#![allow(clippy::unwrap_used, reason = "a benchmark panics on errors")]

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{maximum, median, percentile};
use bytes::Bytes;
use raft_core::{
    ClusterId, Config, Effect, GroupId, Identity, Incarnation, Input, LogIndex, Membership, Node,
    NodeId, Proposal, Recovered, RequestId, RoleKind, Settings, Timestamp,
};

const NODES: usize = 3;
const COMMAND_BYTES: usize = 256;
/// Measurements of each batch without `--rounds`.
const ROUNDS: usize = 5;
const ROUND_TIME: Duration = Duration::from_millis(1000);

struct Cluster {
    nodes: Vec<Node>,
    inputs: VecDeque<(usize, Input)>,
    effects: Vec<Effect>,
    applied: Vec<LogIndex>,
    now: Timestamp,
}

impl Cluster {
    fn new() -> Self {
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
        };
        cluster.inputs.push_back((0, Input::Campaign));
        cluster.settle();
        assert_eq!(cluster.nodes[0].role(), RoleKind::Leader);
        cluster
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

    /// Proposes batches for [`ROUND_TIME`] and returns the committed entries a second.
    fn run(&mut self, batch: usize, command: &Bytes) -> f64 {
        let first = self.applied[0];
        let start = Instant::now();
        let mut next_id = 0;
        while start.elapsed() < ROUND_TIME {
            for _ in 0..16 {
                let proposals = (0..batch)
                    .map(|_| {
                        next_id += 1;
                        Proposal { id: RequestId(next_id), command: command.clone() }
                    })
                    .collect();
                self.inputs.push_back((0, Input::Propose(proposals)));
                self.settle();
            }
        }
        let committed = self.applied[0].distance_from(first);
        committed as f64 / start.elapsed().as_secs_f64()
    }
}

fn main() -> anyhow::Result<()> {
    let option = |name: &str| std::env::args().skip_while(|argument| argument != name).nth(1);
    let rounds = option("--rounds").map_or(Ok(ROUNDS), |rounds| rounds.parse())?;
    let (command, mut report) = (Bytes::from(vec![7; COMMAND_BYTES]), Report::default());
    report.table(format!("Committed entries a second of {NODES} nodes of raft-core in one thread"));
    for batch in [1, 64, 256] {
        let rates: Vec<f64> = (0..rounds).map(|_| Cluster::new().run(batch, &command)).collect();
        report.row(row![
            "batch" => batch,
            "least" => percentile(rates.clone(), 0),
            "median" => median(rates.clone()),
            "most" => maximum(rates),
        ]);
    }
    report.write("core", option("--json").map(Into::into))
}
